"""Copies of a key, on several nodes: kept, brought to those who missed them, compared and restored.

* `replica`: a node's own copies, and what it does with them for others.
* `handoff`: what belongs to others: hints for nodes that are away, and copies after a move.
* `anti_entropy`: two replicas compare what they hold.
* `filling`: partitions of which a node may lack something, after a loss or a move.
* `own_progress`: how far all of these are with a change of owners.
* `conversation`: how a task that takes many questions is told from top to bottom.
"""
