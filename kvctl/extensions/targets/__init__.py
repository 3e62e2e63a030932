"""Drivers that put kvctl and external stores behind one interface.

* `base`: `Store`, a client connection that reads, writes, deletes and lists keys.
* `target`: `Target`, a running system with its nodes, supported faults and guarantees.
* `fault_schedule`: the kinds of fault, and a schedule of faults generated from a seed.
* `native`: a kvctl cluster as a target. `native_faults` injects every kind of fault into it,
  `native_sides` places the clients in a partition, and `native_convergence` waits for the replicas
  of a check's keys.
* `etcd`, `redis`, `cassandra`: external stores. `process_faults` kills and pauses their servers if
  they run on this host. `redis_restart` finds the directory in which to restart a Redis server,
  `redis_clients` configures redis-py, `redis_errors` interprets its errors, and `redis_discovery`
  finds the servers behind an address.
* `registry`: opens the target for a URL.
* `tls`: the TLS settings of a Redis or etcd URL. `connect_errors` explains why connecting failed.
* `client_adapter`: presents an external store as a client for `kvctl bench`, `load` and `dump`.
* `load` and `load_preview`: `kvctl load --target`, and its `--dry-run`.

To add a store, implement a `Store` and an `ExternalTarget` that lists the servers, opens
connections and detects convergence. Then add its URL scheme to `kvctl.text.store_url` and
`registry`. Fault injection, workloads, benchmarks, import and export need no further code.
"""
