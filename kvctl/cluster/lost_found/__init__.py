"""Getting records back from a cluster's `lost+found` (see `kvctl_node.storage.lost_found`).

* `saved_copies`: reads every entry, and groups the copies by key.
* `merging`: combines the copies of one key.
* `decisions`: compares them with the cluster's version, and looks up what to do in a table.
* `replacement`: builds the write that restores a key.
* `counter_totals`: compares a skipped counter's totals.
* `restored_keys`: remembers which linearizable keys were restored.
* `recover`: applies those decisions, for both `kvctl recover` and `kvctl doctor --fix`.
* `removed_disks`: finds the disks of force-removed nodes, which the user can add to `lost+found`.
* `diagnoses`: what `kvctl doctor` reports about each entry.
"""
