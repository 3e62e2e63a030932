"""Copies of a key, on several nodes: kept, brought to those who missed them, compared and restored.

* `replica`: a node's own copies, and what it does with them for others.
* `handoff`: what belongs to others: hints for nodes that are away, and copies after a move.
* `anti_entropy`: two replicas compare what they hold.
* `filling`: partitions of which a node may lack something, after a loss or a move.
* `own_progress`: how far all of these are with a change of owners.
* `conversation`: how a task that takes many questions is told from top to bottom.

**How a copy travels.** Its receiver merges it into its own (`Replica.apply`), and answers once that
is durable. To merge twice changes nothing, so whatever is lost is sent again. A message past its
deadline is not merged, since its key may have been deleted and forgotten since. There are four
senders, and each has to learn something else from the answer:

    sender                   message      what it learns, and then does
    a put, or a read repair  ReplicaPut   stored: it counts toward W; an overwrite hears what
                                          was there
    `hinted_handoff`         HandoffPut   stored by an owner: the hint goes
    `stray_copies`           HomeCopies   who holds just this, asked by digest first: with W
                                          owners the copy goes
    `comparison`             RepairKeys   what the receiver has more: that is merged here

A node that fills is also sent small copies with the list of their keys (`MerkleKeysReply`). Nodes
of 0.2.0 know these messages and no others, which is why a cluster can be upgraded node by node.
"""
