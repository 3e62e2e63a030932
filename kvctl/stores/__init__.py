"""The stores that can be checked, behind one interface.

* `store`: `Store`: the connection of a client: read, write and delete.
* `target`: `Target`: a running system: its servers, its possible faults, its guarantees.
* `kvctl_cluster`: a cluster of kvctl, with all kinds of faults.
* `cluster_faults`: injects the faults of a schedule there, and counts their hits.
* `etcd`, `redis`, `cassandra`: other stores, by URL; `local_servers`: kills and
  pauses them on this machine.
* `url`: the target that a URL names; `store_url`: what the URL says, and how it is shown.
* `store_client`: another store as a client for `kvctl bench`, `load` and `dump`.

A new store needs a `Store` that reads, writes and lists keys; a `LocalServers` that names its
servers, opens a `Store`, and tells whether all have settled; and its scheme in `store_url` and
`url`. Faults, the load, benchmarks and moving records follow from that.
"""
