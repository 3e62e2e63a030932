"""Cluster monitoring based on direct observation rather than on gossip.

* `poll`: polls the nodes, and derives a status from their replies.
* `status`: the health check, which adds what each node's process and files show.
* `cluster_check`: adds the assessment (`kvctl.health`) to any engine's health check.
* `client_probe`: tests whether each node responds to a client.
* `gateway_health`: probes the gateways that are running.
* `admin_connections` and `admin_client`: send requests and admin commands to nodes in parallel.
* `inspector` and `offline_nodes`: fetch each node's own records, from the node or from its files.
* `wait`: waits until a condition holds.
* `ownership` and `partitioned_ring`: report ring ownership and the replicas of a key.
"""
