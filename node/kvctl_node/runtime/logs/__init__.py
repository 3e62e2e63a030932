"""The node's log files.

* `event_log`: structured events, written to a file and published on a socket.
* `node_log`: the human-readable `node.log`.
* `notable_events`: the events that also appear in `node.log`.
* `span_file`: OpenTelemetry spans of sampled requests.
* `rotating_file`: the size-limited, line-oriented file that all three logs use.
"""
