"""`kvctl.simulate`, which searches for the interleaving and faults that break application code.

A run is a function of its seed, which determines all timing, its start time and its faults.
The search draws random faults while a run executes, then tries single faults at each write, and
shrinks a failure by replaying it with fewer.

* `search`: the decorator, which repeats and checks runs.
* `systematic`: the single faults that follow the random runs, and the summary of their coverage.
* `vacuous_pass`: the errors and warnings for a search that has tested nothing.
* `shrinking`: the removal of faults from a failed run.
* `report`: the exception of a failed test, and its hints.
* `excuses`: the failures that are only notes.
* `simulation`: the `sim` object that a test receives.
* `parameters`: which of its functions are passed a client.
* `run`: the state of one execution of a test, and of its threads.
* `execution`: the loop that runs it, within its limits.
* `steps`: the requests and sleeps at which faults strike.
* `step_log`: the steps that a run has taken, and which of them are retries.
* `process`: the threads of one function, which pause and crash together.
* `faults`: the kinds of fault and of step.
* `schedule`: the faults of one run, and the text that replays them.
* `random_schedule`: the heuristics that choose them.
* `outage`: the loss of a function's Redis connections.
* `restarts`: restarts and failovers of the Redis server, and the writes that they lose.
* `script_reloads`: the scripts that survive them, because a client is reloading them.
* `expiries`: the expiry times at which pauses aim.
* `late_start`: the delay that lets a short function run at any point of a long one.
* `replay_check`: detection of state that leaks between runs.
* `time_ordered_ids`: the IDs that it allows to differ.
* `cluster`: node crashes, network partitions, the wait for convergence, and idle time.
* `traced_client`: the real client, with each request reported to the run.
* `traced_async_client`: the same for the asyncio client.
* `redis_choice`: which of the two Redis servers a test uses. `redis_backend` is their interface.
* `fakeredis_server`: the complete server. `fakeredis_commands` corrects its replies.
* `hash_fields`: the fields that its commands use, which can expire as keys do.
* `fakeredis_refusals`: its LOADING and READONLY replies.
* `before_images`: what its commands change, so that a failover can revert them.
* `redis_server`: the Redis gateway, behaving like a single Redis server.
* `redis_connection`: a connection to a server, with each request reported to the run.
* `redis_patches`: simulated sockets for redis-py and valkey-py.
* `polling`: `select.poll` for those sockets.
* `celery_patches`: what Celery needs in order to run as several functions.
* `asgi_patches`: the same for anyio and Starlette's test client.
* `versions`: the error for a library whose private names have changed.
* `event_loop`: asyncio on simulated time.
* `threads`, `locks`, `signals`: their simulated versions.
* `process_ids`: the process and thread IDs of functions.
* `finalizers`: the collection of a run's garbage, which must not reach a real server.
* `earlier_locks`: the search for locks that were created before the test.
* `network_guard`: detection of real network I/O.
* `earlier_threads`: the same for the Redis clients of threads from before the test.
* `handoffs`: which of those threads have received work from a run.
* `timeline`: the rows of a report. `locations` and `summaries` fill its columns.
* `clocks`: simulated time and entropy for application code.
* `builtin_hooks`: redirection of built-in functions in place.
* `patches`: the other replacements in the standard library.
* `runners`: integration with pytest and unittest.
"""
