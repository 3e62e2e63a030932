"""Apache Cassandra as an engine.

* `engine`: `CassandraEngine`, for any cluster by URL. It uses CQL alone.
* `connection`: the driver session, the node names and the keyspace's replication.
* `process_owner`: rejects a client that was inherited across a fork.
* `names`: resolves the keyspace or table that a user names.
* `client`, `async_client` and `batch`: reads and writes, which run the steps in `key_requests` and
  `record_scan`.
* `record_statements`, `scan_query` and `results`: the statements, arguments and results of those
  steps. `conditions` makes a write a lightweight transaction, and `query_trace` explains a read.
* `inspection`: `Inspector`, which collects a `snapshot` from every node's virtual tables.
* `liveness` and `hint_files`: what those tables omit about down peers and pending hints.
* `token_ring`: ring ownership and key placement. `partition_keys` parses the keys of any table.
* `availability`: the keyspaces that have lost a quorum.
* `reports` and `wait_conditions`: the documents and wait conditions that are derived from a
  snapshot.
* `local`: clusters of Cassandra nodes that kvctl runs on this host.
"""
