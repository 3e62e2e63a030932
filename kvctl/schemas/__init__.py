"""The JSON output of all commands, defined as typed Structs.

These types are a contract with scripts: fields may be added, but renaming or removing one needs an
upgrade step in the changelog. `kvctl schema` generates JSON Schemas from them (see
`kvctl.cli.commands.schema`), using their docstrings as descriptions.

* `base`: the `Document` base class, and access to field docstrings.
* `data`: keys, versions, `load`, `dump`, and event and log lines.
* `copies`: the records that individual nodes hold.
* `cluster`: clusters, nodes, membership, liveness views, ring ownership and errors.
* `settings`: `kvctl config`.
* `replication`: hints and anti-entropy repair.
* `storage`: on-demand flushes, compactions, salvages and recoveries.
* `faults`: injected faults and predicted availability.
* `timeline`: `kvctl timeline`.
* `reports`: `kvctl bench`, `check` and `demo`.
* `history`: the lines of a history that `kvctl check` records or reads.
* `demos`: the result of a demo or scenario.
* `lab`: `kvctl lab`.
* `cassandra`: reads and writes on Cassandra.
* `http`: the responses that only the HTTP gateway returns.
"""
