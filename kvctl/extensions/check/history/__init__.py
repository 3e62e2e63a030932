"""Histories of operations: their types, file formats and validation.

* `operation`: `HistoryLine`, an invocation or completion, and `Operation`, a pair of them.
* `history`: `History`, which pairs lines into operations and groups them by key.
* `formats`: detects JSON or EDN, and splits a file into entries.
* `entry_parser`: converts the entries of either format to lines.
* `validation`: validates lines, and reports each cause of a problem once.
* `recorder`: records lines while clients run.
* `edn`: the subset of Clojure's data notation that histories use.
* `jepsen`: Jepsen's conventions for keys, Elle's for transactions, and export to EDN.
"""
