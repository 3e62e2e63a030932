"""The simulated Python runtime: deterministic replacements for parts of the standard library.

* `patches`: the helpers that install a replacement, and the smaller replacements.
* `builtin_hooks`: redirection of built-in functions in place.
* `clocks`: simulated time and entropy for application code.
* `event_loop`: asyncio on simulated time.
* `threads`, `locks`, `signals`: their simulated versions.
* `earlier_locks`: the search for locks that were created before the test.
* `process_ids`: the process and thread IDs of functions.
* `polling`: `select.poll` for simulated sockets.
* `network_guard`: detection of real network I/O.
* `finalizers`: the collection of a run's garbage, which must not reach a real server.
* `delegation`: which threads from before the test have received work from a run.
"""
