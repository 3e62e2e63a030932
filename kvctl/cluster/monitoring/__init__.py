"""Cluster monitoring based on direct observation rather than on gossip.

* `status`: the health check, which examines each node's process and response.
* `models`: the result types of `status`, `up`, `ls` and `doctor`.
* `admin_connections` and `admin_client`: send requests and admin commands to nodes in parallel.
* `logs` and `log_tail`: read the nodes' logs and events across rotations.
* `wait`: waits until a condition holds.
* `ownership`: reports ring ownership and the replicas of a key.
"""
