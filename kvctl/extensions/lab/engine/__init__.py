"""The `Engine` for a simulated cluster, which lets the real kvctl commands run in the lab.

Every operation that changes the cluster is taken as lab steps, so the user can inspect, undo and
replay it.

* `step_driver`: takes the steps and waits in simulated time.
* `cluster`: `LabEngine`.
* `client`: reads, writes and bulk loads.
* `membership`: adding and removing nodes.
"""
