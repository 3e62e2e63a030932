"""Management of local processes, shared by the built-in engine and by Cassandra's.

* `detach`: starts a process that outlives the command.
* `job`: reads the output of a user's program, and stops it with everything that it started.
* `filter_job`: passes data through such a program, for `update` and `--merge`.
* `update_lock`: makes the updates of one key take turns.
* `discovery`: finds, identifies, signals and waits for processes.
* `presence`: detects the processes in other PID namespaces.
* `supervisor`: stops, kills and pauses nodes, and runs the timers of `--for` and `--ttl`.
* `foreground_marker`: tells `kvctl up --fg` that its cluster was stopped.
* `ports`: chooses and checks ports.
* `logs` and `log_tail`: read the nodes' logs and events across rotations.
* `former_logs`: keeps the events of removed nodes.
* `operator_log`: the file of the cluster's own log.
* `client_load`: the log of what kvctl's own load generators saw.
* `signal_deferral`: postpones signals until a critical section ends.
* `lazy_imports`: defers the imports of a command that exits within seconds.
* `polling`: the loop that waits for a condition.
"""
