"""`kvctl.simulate`, which searches for the interleaving and faults that break application code.

A run is a function of its seed, which determines all timing, its start time and its faults.
The search draws random faults while a run executes, then tries single faults at each write, and
shrinks a failure by replaying it with fewer. The clock, the tasks and the cluster are those of
`kvctl.extensions.simulated_cluster`.

Start with `search.decorator`. Each of these parts imports only those that follow it:

* `search`: the decorator, the repetition of runs, and their verdicts and reports.
* `redis`: the simulated Redis servers, and redis-py's connections to them.
* `adapters`: support for other libraries, and for kvctl's own clients.
* `runtime`: Python's clocks, threads, locks, signals and event loop, on simulated time.
* `runs`: one execution of a test.
* `faults`: the faults, and the schedules that say where they strike.
* `timeline`: the record of what happened in a run.
* `notes`: what a search passes to pytest besides its verdict.
"""
