"""Recorded operations.

* `operation`: `HistoryLine`, one line of a file, and `Operation`, a pair of lines.
* `history`: `History`: validated lines, as operations, by key, with the faults.
* `formats`: detects JSON or EDN, and splits a file into entries.
* `entries`: converts the entries of either format to lines.
* `problems`: validates lines, and reports each cause of a problem once.
* `recorder`: writes lines while clients work.
* `edn`: Clojure's data notation, as far as histories need it.
* `jepsen`: Jepsen's conventions for keys and Elle's for transactions; exports lines as EDN.
"""
