"""A gateway for Redis clients: redis-cli, redis-py and others work with the cluster.

The way of one `SET`:

1. `server` reads bytes from a connection; `resp_parser` finds the commands in them.
2. `dispatch` looks the command up, or refuses it with a reason. `session` reserves the place of
   its answer.
3. `key_commands` gives the operation to `key_queue`, which keeps the order for each key and makes
   as few requests as that allows. They are sent together, through `kvctl.client.batch`.
4. The answer arrives; `replies` encodes it, and it is sent after the answers before it.

`listing_commands` lists keys, and `connection_commands` answers questions about the connection and
the server. All commands use the `store`.

`server` is the process, too, and `settings` are its settings; `kvctl.cluster.lifecycle.sidecars`
starts and ends it. This package is loaded only if a cluster has a gateway.
"""
