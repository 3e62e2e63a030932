"""The settings of the Redis and HTTP gateways, whose servers are in `kvctl.extensions.gateways`.

* `settings`: the Redis gateway's settings, and the code that stores those of either gateway.
* `http_settings`: the HTTP gateway's settings.
* `gateway_types`: describes both gateways to `kvctl.cluster.lifecycle.sidecars`, which starts and
  stops their processes.
* `runtime_state`: what a running gateway reports about its secret and its refused connections.
* `peer_auth`: recognizes the connections of the cluster's owner.
* `host_header`: the defense against DNS rebinding, shared by all of kvctl's HTTP servers.
"""
