"""Following the writes under a prefix, for `kvctl watch`.

* `registration`: makes the nodes record every write under the prefix.
"""
