"""Observing a cluster: facts, not beliefs.

* `ask_nodes`: one request to each of several nodes, all at once; `node_commands` by name.
* `status`, `facts`: every node's process and answer, as typed facts; `open_metrics`: as text.
* `node_files`: what nodes write down: logs and events.
* `conditions`: waits until something is true.
* `changes`: how far a change of members is. `shares`: who owns how much of the ring.
"""
