"""Who owns what: keys to partitions, partitions to owners, and how that changes.

Pure functions and immutable values: no I/O, no clock, no randomness.

* `server`           a name that owns data, and a disk that votes
* `key_hash`         key → 128 hash bits → partition and Merkle leaf
* `partition_map`    partition → N owners, also as the document that clients get
* `preference_list`  owners, then the rest of the cluster clockwise; who stands in for whom
* `quota`            how many replicas each server is due, by capacity and zone
* `claim`            servers → the owners of all partitions, in a new cluster and after each change
* `spread`, `rebalance`, `primaries`  the three steps of a claim
* `ownership`        what each server holds of the ring, for people
"""
