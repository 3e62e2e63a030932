"""Runs a check: clients work, faults are injected, and everything is recorded.

Read in this order:

* `plan`: `Plan`: all settings of a run, with its seed; kept with the history, to run it again.
* `workloads`: what clients do.
* `fault_schedule`: the faults and their times, drawn from the seed; `nemesis`: injects them.
* `trial`: a whole run, from the first operation to the last read. Each is recorded when it begins
  and when it ends.
* `directory`: the files of a run.
* `checked_run`: a target, a trial, a verdict: what `kvctl check` calls. It counts violations while
  the run goes on. `from_python`: the same for `Cluster.check` and the pytest fixture.
"""
