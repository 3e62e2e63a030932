"""What is done to a cluster's directory, and the registry of all clusters.

`kvctl.paths` says where clusters live, and which one a command means.

* `creation`: makes a cluster's directory, and recognises one that was copied.
* `older_data`: brings what an earlier version wrote to the present data format.
* `held_state`: configuration and run state, for the command that holds the lock.
* `run_state`: the registry: which nodes should run, and as which process.
* `locking`: one command at a time changes a cluster.
"""
