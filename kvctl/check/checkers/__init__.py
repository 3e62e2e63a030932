"""One file for each kind of guarantee.

* `accounting`: which changes a read accounts for.
* `reads`: what follows from that: for every read, for the last ones, and for those of one client.
* `totals`: the same promises for a counter, as bounds.
* `linearizability`: one order of all operations on a key, as if there were one copy; or a
  few for which there is none. `fewest_parts` leaves out the others.
* `transaction_order`: one order of all transactions, over all keys.
"""
