"""The JSON that commands print, as typed Structs: the contract with scripts.

`kvctl schema` prints the JSON Schemas that `kvctl.cli.commands.schema` makes from them. Fields may
be added, never renamed. One file for each subject:

* `data`: keys, their versions, `load` and `dump`; lines of events and logs.
* `cluster`: clusters, nodes, members, what they believe of each other, who owns what.
* `settings`: `kvctl config`.
* `replication`: hints, comparisons of Merkle trees, repair.
* `faults`: injected faults.
* `experiments`: `bench`, `check` and `demo`. `lab`: `kvctl lab --script`.

`document` is their base class.
"""
