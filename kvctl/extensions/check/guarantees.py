"""The names and definitions of the guarantees that can be checked."""

from enum import StrEnum


class Guarantee(StrEnum):
    """A consistency guarantee that `check` can test.

    Each member is a string, such as `"read-your-writes"`, that `check(promised=...)` and
    `kvctl check --demand` accept. `GUARANTEES` has the definitions.
    """

    DURABILITY = "durability"
    REFUSALS = "refusals"
    DELETES = "deletes"
    RECENCY = "recency"
    READ_YOUR_WRITES = "read-your-writes"
    MONOTONIC_READS = "monotonic-reads"
    WRITES_FOLLOW_READS = "writes-follow-reads"
    SIBLINGS = "siblings"
    CONVERGENCE = "convergence"
    LINEARIZABILITY = "linearizability"
    SERIALIZABILITY = "serializability"


GUARANTEES: dict[Guarantee, str] = {
    Guarantee.DURABILITY: "After convergence, every acknowledged write is present or superseded.",
    Guarantee.REFUSALS: "A read never returns a value that was rejected or never written.",
    Guarantee.DELETES: "After convergence, no deleted or overwritten value has reappeared.",
    Guarantee.RECENCY: "A read reflects every write that was acknowledged before the read began.",
    Guarantee.READ_YOUR_WRITES: "A client always reads its own latest write or a newer value.",
    Guarantee.MONOTONIC_READS: "A client never reads a value older than one it has already read.",
    Guarantee.WRITES_FOLLOW_READS: "A read that sees a write also sees what the writer had read.",
    Guarantee.SIBLINGS: "No sibling in a read is duplicated or superseded by another.",
    Guarantee.CONVERGENCE: "All replicas converge within a bounded time after the last fault.",
    Guarantee.LINEARIZABILITY: "Operations on a key appear to run atomically, in real-time order.",
    Guarantee.SERIALIZABILITY: "Multi-step transactions appear to run in some serial order.",
}
"""A one-sentence definition of each guarantee."""
