"""Gateways that serve the cluster to Redis and HTTP clients, each from its own process.

* `redis` and `http`: the two servers.
* `error_log`: the latest error replies of both.
* `refusals`: counts and logs the connections that they refuse.

Their settings are in `kvctl.gateway`, because the core starts and stops their processes.
"""
