"""Gateways that serve the cluster to Redis and HTTP clients, each from its own process.

The `redis` and `http` packages are the two gateways. `gateway_types` describes both to
`kvctl.cluster.lifecycle.sidecars`, which starts and stops their processes. `settings` holds the
Redis gateway's configuration, and the code that stores either gateway's settings. `error_log` keeps
the latest error replies of both.
"""
