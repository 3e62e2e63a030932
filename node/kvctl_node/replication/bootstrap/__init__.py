"""What a node holds of a partition is *whole*, or it is *filling*.

While it fills, acknowledged writes may be missing here: the node takes and sends copies, but a
missing key does not prove that none exists, and what it holds counts toward no R. Such a partition
is `unproven` to the node and its peers. After a loss, people are told that the node is rebuilding.

* `filling`: why partitions fill, and when they are whole again.
* `quarantine`: a damaged table of the storage engine, until its partitions can be filled.
* `disk_screening`: what an old copy of a disk still holds of keys that were deleted and forgotten
  since.

`replication/replica/unverified_keys` lists single records that replaced damaged ones.
"""
