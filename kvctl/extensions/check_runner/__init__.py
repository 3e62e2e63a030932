"""The runner behind `kvctl check`: it drives clients, injects faults and records a history.

Read the modules in this order:

* `options`: `Plan`, the settings and seed of a run. It is saved with the history for replay.
* `workloads`: the operations that clients perform.
* `sentinels`: an extra client whose writes are not overwritten, so that a loss stays visible.
* `nemesis`: injects the faults that `targets.fault_schedule` generates from the seed.
* `run_phases`: `Trial`, which runs the workload, waits for convergence and makes the final reads.
* `key_cleanup`: deletes the run's keys from an existing cluster or store.
* `artifacts`: the files that a run writes. `report` renders the HTML report.
* `runner`: `checked_run`, the entry point of `kvctl check`. It opens the target, runs a trial while
  counting violations, and returns the verdict.
* `api`: the entry point of `Cluster.check` and the pytest fixture.
* `cli`: the `kvctl check` command.
"""
