"""Lesson 5: a counter that goes up and down, and that replicas can merge (a PN-counter).

Replicas send each other their whole state. The network may delay, reorder and duplicate those
messages, so `merge` must be commutative, associative and idempotent. Choose the state yourself.
"""


class Counter:
    def __init__(self, node: str) -> None:
        """Create the replica that belongs to `node`, with the value 0."""
        raise NotImplementedError

    def add(self, amount: int) -> None:
        """Add a positive or negative amount on this replica."""
        raise NotImplementedError

    def merge(self, other: Counter) -> None:
        """Include every update that `other` has seen. Leave `other` unchanged."""
        raise NotImplementedError

    def value(self) -> int:
        """Return the sum of all updates that this replica has seen."""
        raise NotImplementedError
