"""The faults of a simulated test, and the schedules that say where they strike.

* `kinds`: the kinds of fault and of step.
* `schedule`: the faults of one run, and the text that replays them.
* `random_schedule`: the heuristics that choose them.
* `step_log`: the steps that a run has taken, and which of them are retries.
* `expiries`: the expiry times at which pauses aim.
* `late_start`: the delay that lets a short function run at any point of a long one.
* `outage`: the loss of a function's Redis connections.
* `restarts`: restarts and failovers of the Redis server, and the writes that they lose.
* `script_reloads`: the scripts that survive them, because a client is reloading them.
* `cluster`: node crashes, network partitions, the wait for convergence, and idle time.
"""
