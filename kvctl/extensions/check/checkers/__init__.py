"""The checkers, which each test a history for a guarantee and return a `Finding`.

* `supersession`: the operations on one key, and the changes that each read accounts for.
* `reads`: guarantees about individual reads, final reads and client sessions.
* `counter`: the same guarantees for counters, expressed as bounds on the sum.
* `linearizability`: the search for a valid order of the operations on a key.
* `serializability`: the search for dependency cycles among transactions, across all keys.
"""
