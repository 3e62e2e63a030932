"""A gateway that serves the cluster to Redis clients.

The path of a `SET` command:

1. `server` reads bytes from a connection, and `resp_parser` splits them into commands.
2. `dispatch` looks up the command in `command_table`, or rejects it with a reason. `session`
   reserves a slot for the reply.
3. `key_commands` passes the operation to `key_scheduler`, which preserves per-key order and
   coalesces operations into as few requests as possible. `kvctl.client.batch` sends the requests.
4. When the response arrives, `resp_encoder` encodes the reply, which is sent after all earlier
   replies.

`multi_key_commands` handles commands such as MGET and DEL, whose keys `pacer` starts gradually.
`expiry_commands` sets and reports expiry, `scan_commands` lists and flushes keys, and
`connection_commands` handles connection and server commands. `info_command` reports the count that
`key_counter` keeps.
`atomic_commands` handles the string commands that need a linearizable key, `bit_commands`
handles bitmaps, and `data_type_commands` handles counters and sets.

`transaction_commands` and `script_commands` turn a transaction or a script into a `block`.
`block_commit` reads the block's key, runs the handlers above on a `snapshot` of it, and writes the
result. `script_worker` sends a block with scripts to another process, `script_worker_main`, which
runs them in `lua_interpreter`.

All commands share the state in `command_context`, and those that write what they have read share
`read_modify_write`. `key_batch` is the interface that the cluster and a snapshot both implement.

`server` also contains the process's main loop, and `counted_faults` applies `link --first N`.
`error_replies` describes each refused command for the gateway's error log.
"""
