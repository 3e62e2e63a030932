"""A node's own copies, and what it does with them for others.

* `copies`: read a copy, merge into it, mint a new version on it.
* `corrections`: gives a version a second dot, or takes it back.
* `service`: answers the coordinators of other nodes.
* `pages`: the way through everything that is here, past what is damaged.
* `key_range`: one page of what is here, for a scan.
* `new_copies`: many keys at once of which nothing is here yet.
* `conflicts`: which keys have siblings here, and how many each group of owners has.
* `shared_copies`: which copies all N primaries hold, so that their history can be shortened.
* `merkle_tree`: the hashes of all that is here, changed with every copy.
* `doubted_copies`: keys whose copy took the place of a damaged one, and proves nothing yet.
* `tombstone_reaping`: forgets deleted keys when no older copy can be left anywhere.
* `forgotten`: keeps account of that, and of clocks that were shortened.
"""
