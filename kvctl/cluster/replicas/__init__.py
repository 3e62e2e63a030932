"""The copies of keys: how they come together again.

* `replicas`: the front door: hints that wait for their owners, comparisons, repair.
* `comparisons`: follows comparisons of Merkle trees.
* `records`: copies outside the cluster: files of records, and backups.
"""
