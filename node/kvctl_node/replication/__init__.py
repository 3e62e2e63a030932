"""Copies of a key, on several nodes: kept, brought to those who missed them, compared and restored.

* `replica`: a node's own copies, and what it does with them for others.
* `handoff`: what belongs to others: hints for nodes that are away, and stray copies.
* `anti_entropy`: two replicas compare what they hold.
* `filling`: partitions of which a node may lack something, after a loss or a move.
* `own_progress`: how far all of these are with a change of owners.
* `conversation`: a task that takes many questions, written as one generator.

**How a copy travels.** Its receiver merges it into its own (`replica/copies`), and answers once
that is durable. To merge twice changes nothing, so whatever is lost can be sent again. A copy
that comes too late is not merged, since its key may have been deleted and reaped since. Each sender
learns a different thing from the answer:

    sender            message      what the answer tells
    a put             ReplicaPut   it counts toward W; for an overwrite, what else was there
    a read repair     ReplicaPut   only a blocking one waits for it
    `hinted_handoff`  HandoffPut   an owner has it: the hint goes
    `stray_copies`    HomeCopies   which owners hold it; once W do, the sender drops it
    `comparison`      RepairKeys   what the receiver has more: that is merged here

Puts also travel several in a message, and by a relay to another data center. A node that fills is
sent small copies with the list of their keys (`MerkleKeysReply`). Nodes of 0.2.0 use the same
messages, which is why a cluster can be upgraded node by node.
"""
