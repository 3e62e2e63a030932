"""Apache Cassandra, and ScyllaDB, which speaks the same protocol, as a target.

    cassandra://[USER@]HOST[,HOST...][:PORT][/KEYSPACE]

It uses the driver of the Cassandra project (the extra `kvctl[targets]`).

* `servers`: `CassandraServers`, the target: its levels, its faults, when it has settled.
* `schema`: the keyspace and table, and the statements that create them.
* `store`: `CassandraStore`: reads and writes, many at once, each write with a time of its own.
* `paging`: table scans in pages that fit in a server's memory.
* `replicas`: compares the replicas of a key.
* `connection`: the driver's session, and what a failed request says about the data.
* `login`: user, password and TLS, from where `cqlsh` has them.
"""
