"""The replicas that each kind of write waits for, and the sentences that say so.

Dynamo's put carries a causal context, so it waits only for W acknowledgments (DeCandia et al.,
SOSP 2007, section 4.5). A write without a context must find out which versions it replaces, so it
needs a read quorum as well. `kvctl_node.coordinator.put` and `update` implement these rules. They
do not apply to linearizable keys, or to the consistency levels `local` and `each`.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from kvctl.text.plural import pluralize


class WriteKind(Enum):
    """A group of writes that wait for the same responses. The value names them in a sentence."""

    WITHOUT_READ = "write with `--context` or `--blind`"
    OVERWRITE = "plain `put` or `del`"
    UPDATE = "counter or set update, such as `incr`,"


class WriteWait(NamedTuple):
    """The responses that a write waits for, including the coordinator's own."""

    acks: int
    """The number of replicas that must store the write."""
    reads: int
    """The number of replicas that must report their versions, or 0 if the write reads nothing."""

    @property
    def replicas(self) -> int:
        """The number of replicas to wait for. One replica can both report and acknowledge."""
        return max(self.acks, self.reads)

    def required(self, mode: str) -> int:
        """Return the number of reachable nodes without which the write fails.

        In sloppy mode, a write that cannot reach a read quorum reads the nodes that it can reach.
        """
        return self.replicas if mode == "strict" else self.acks


def write_wait(kind: WriteKind, r: int, w: int) -> WriteWait:
    """Return what the first attempt of a write waits for. A retry always reads first."""
    return WriteWait(acks=w, reads=0 if kind is WriteKind.WITHOUT_READ else r)


def describe_write_wait(kind: WriteKind, r: int, w: int) -> str:
    """Return a sentence that says what one kind of write waits for."""
    wait = write_wait(kind, r, w)
    subject = f"A {kind.value} waits for"
    if kind is WriteKind.WITHOUT_READ:
        return f"{subject} {pluralize(wait.acks, 'replica')} (W)."
    if kind is WriteKind.OVERWRITE:
        return (
            f"{subject} {pluralize(wait.replicas, 'replica')} (the larger of R and W), because it "
            "also reads the versions that it replaces."
        )
    return (
        f"{subject} a read of {pluralize(wait.reads, 'replica')} (R), and then for "
        f"{pluralize(wait.acks, 'acknowledgment')} (W)."
    )


def fast_write_advice(w: int) -> str:
    """Return the options that skip a put's read, and their price, in the style of a hint."""
    return (
        f"to wait for only W={w}, put with `--context TOKEN` from an earlier get or put, or with "
        "`--blind`; a version that the context does not cover remains as a sibling, and `--blind` "
        "replaces no version at all"
    )
