"""Following the writes under a prefix, for `kvctl watch`.

* `registration`: makes the nodes record every write under the prefix.
* `cursor`: reads one node's event log, and detects any gap in it.
* `order`: sorts the events of different nodes causally.
* `feed`: merges the logs of all nodes, as they join and leave.
* `values`: reads the changed keys in batches.
* `lines`: prints the keys and changes.
* `discrepancies`: warns about last lines that are out of date.
"""
