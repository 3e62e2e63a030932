"""The numbered invariants, and the exception that reports a violation."""

import traceback
from typing import Final

INVARIANTS: Final = {
    0: "no node fails an assertion or raises an unexpected exception",
    1: "an acknowledged write is present or causally covered",
    2: "a dot identifies exactly one value",
    4: "a put dominates exactly its context",
    6: "read-modify-write never adds siblings",
    7: "primary replicas converge",
    8: "deleted and superseded values never reappear",
    10: "reads with R + W > N see acknowledged writes; 'not found' requires evidence",
    11: "blocking reads are monotonic",
    15: "a hint is removed only if its target has the write or it is counted as dropped",
    17: "a healed cluster converges in bounded time",
    19: "an acknowledged write is durable on W nodes",
    20: "a request ID yields at most one visible value",
    21: "a write that was rejected as unavailable is never read",
    22: "a completed request never supersedes a write that started later",
    23: "each epoch has one topology, transitions are legal, and a disk's epoch never decreases",
    24: "every read quorum has every acknowledged write",
    25: "reads switch to new replicas only after W of them have every acknowledged write",
    26: "a non-replica drops a record only after W replicas have it",
    27: "a value is neither read after its expiry nor reaped before it",
    28: "one wrong clock does not move the cluster time",
    29: "the history of a linearizable key is linearizable",
    30: "a write has one revision, which is higher than that of every earlier write",
    31: "a counter includes each acknowledged increment once, and any other at most once",
    32: "a set holds an added element until a remove sees it, and never afterward",
    33: "a scan returns each key at most once, and omits no key that stayed unchanged",
    34: "a backup that succeeds has every acknowledged write",
    35: "a client that can reach a quorum succeeds despite a lasting fault",
    36: "a run without faults has no unknown outcomes",
    37: "after convergence, writes bring clocks and idempotency records within their limits",
    38: "a chosen proposal is never replaced by an older write",
    39: "a restored cluster equals its backup",
    40: "a member that is marked as lost counts toward no quorum",
    41: "the documented recovery commands restore the cluster",
    42: "a node whose disk is full still serves as the source of a transfer",
    43: "a power failure loses only unsynced commits, and a false alarm loses nothing",
    44: "a record that the stale-disk check drops is in lost+found before the drop commits",
    45: "a scan returns the merge of the records on all nodes that respond",
}


class Violation(AssertionError):
    """A violation of an invariant. `key` is the affected key, or b"" if none applies."""

    def __init__(self, number: int, key: bytes, detail: str) -> None:
        self.number = number
        self.key = key
        self.detail = detail
        super().__init__(f"invariant {number} ({INVARIANTS[number]}): {key.decode()}: {detail}")

    def __reduce__(self) -> tuple[type[Violation], tuple[int, bytes, str]]:
        # Violations are pickled between processes. By default, unpickling would pass only the
        # message to `__init__`.
        return Violation, (self.number, self.key, self.detail)


def as_violation(error: Exception) -> Violation:
    """Convert any exception to a `Violation`. Unexpected exceptions violate invariant 0."""
    if isinstance(error, Violation):
        return error
    text = "".join(traceback.format_exception(error)[-6:])
    return Violation(0, b"", f"{type(error).__name__}: {error}\n{text}")
