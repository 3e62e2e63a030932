"""The driver for Apache Cassandra and for ScyllaDB, which uses the same protocol.

    cassandra://[USER@]HOST[,HOST...][:PORT][/KEYSPACE]

It is built on the Cassandra project's Python driver, from the `kvctl[targets]` extra.

* `target`: `CassandraTarget`, with its consistency levels, faults and convergence test.
* `levels`: the CQL consistency levels for `--level`.
* `schema`: the keyspace and table, and the statements that create them.
* `statements`, `ttl`: the statements that insert, expire and delete a record.
* `store`: `CassandraStore`, which runs concurrent reads and writes with client timestamps.
* `paging`: table scans in pages that fit in a server's memory.
* `replicas`: compares the replicas of a key.
* `attempts`: the rules for retries and speculative executions, and for a failed write's outcome.
* `connection`: the driver session. `driver_cluster` handles its reconnections, and forks.
* `routing`: the client's data center, and the order of a request's coordinators.
* `failures`, `connect_errors`: the translation of driver errors, for requests and for connections.
* `direct_endpoints`: reaches the nodes of a local cluster without its fault proxy.
* `auth`: credentials and TLS settings, read from the same files as `cqlsh`.
"""
