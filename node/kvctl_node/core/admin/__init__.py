"""What people and tools ask a node about itself.

* `requests`: describe, status, change the quorum, run a command.
* `change_requests`: a plan for other members, the same plan carried out, and how far it has come.
* `status`: the snapshot behind `kvctl status`, metrics and the dashboard.
"""
