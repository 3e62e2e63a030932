"""Getting records back from a cluster's `lost+found` (see `kvctl_node.storage.lost_found`).

* `saved_copies`: reads every entry, and groups the copies by key.
* `decisions`: combines the copies of one key, and compares them with the cluster's version.
* `recover`: applies those decisions, for both `kvctl recover` and `kvctl doctor --fix`.
* `diagnoses`: what `kvctl doctor` reports about each entry.
"""
