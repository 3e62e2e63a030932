"""The simulated Redis servers, and the connections of redis-py and valkey-py to them.

A command passes from `client_patches` through a `connection` to one of two servers.

* `client_patches`: simulated sockets, and a connection pool for each function.
* `earlier_threads`: the guard that keeps threads from before the test away from a real server.
* `setup_writes`: what a test's fixtures and `setUp` write to a real server.
* `connection`: a connection to a server, with each request reported to the run.
* `server_choice`: which of the two servers a test uses. `backend` is their interface.
* `gateway_server`: the Redis gateway, behaving like a single Redis server.
* `fakeredis_server`: the complete server. `fakeredis_commands` corrects its replies.
* `fakeredis_refusals`: its LOADING and READONLY replies.
* `hash_fields`: the fields that its commands use, which can expire as keys do.
* `before_images`: what its commands change, so that a failover can revert them.
"""
