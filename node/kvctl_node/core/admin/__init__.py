"""Handlers for status requests and admin commands.

* `handlers`: describe, status, quorum changes and command dispatch.
* `topology`: planning, starting, canceling and monitoring membership changes.
* `records`: the node's own records, for `kvctl inspect`.
* `status`: the snapshot behind `kvctl status`, the metrics and the dashboard.
"""
