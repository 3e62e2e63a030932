"""Anti-entropy repair: two replicas compare Merkle trees and exchange the keys that differ.

* `merkle_pair`: the tree over the ranges that two nodes share, built on `replica.merkle_tree`.
* `scheduler`: decides which peers to run exchanges with, and when.
* `exchange`: the initiating side, which descends from the root and repairs differing keys.
* `responder`, `key_listing`: the responding side, which is stateless.
* `exchange_plan`: the parameters of an exchange, and its rate limit.
* `pacing`: the deadlines of exchanges in slow motion.
* `progress`: estimates of the work that an exchange, a rebuild or a bootstrap has left.
* `repair_batch`: the records that fit in one repair message.
* `watermark_adoption`: what a disk learns about earlier GC rounds when an exchange ends.
* `admin`: the operator commands.

Source: DeCandia et al., "Dynamo", SOSP 2007, section 4.7.
"""
