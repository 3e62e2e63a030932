"""The replicas that each kind of write waits for, and the sentences that say so.

Dynamo's put carries a causal context, so it waits only for W acknowledgments (DeCandia et al.,
SOSP 2007, section 4.5). A write without a context must find out which versions it replaces, so it
needs a read quorum as well. `kvctl_node.coordinator.put` and `update` implement these rules. They
do not apply to linearizable keys, or to the consistency levels `local` and `each`.
"""

from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from kvctl.text.plural import pluralize

if TYPE_CHECKING:
    from kvctl_node.config import ClusterConfig, QuorumConfig


class WriteKind(Enum):
    """A group of writes that wait for the same responses."""

    WITHOUT_READ = "without_read"
    """A put or delete with a causal context, or a blind put."""
    OVERWRITE = "overwrite"
    """A put or delete without a context, which reads and writes in the same round."""
    UPDATE = "update"
    """An update of a counter or a set, which reads in one round and writes in the next."""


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


WRITE_RULES = (
    "A write with `--context` or `--blind` waits for W replicas.",
    "A plain `put` or `del` also reads the versions that it replaces, so it waits for the larger "
    "of R and W.",
    "An `incr`, `set add` or `set rm` first reads R replicas, and then waits for W replicas.",
)
"""What each kind of write waits for, with any R and W."""
MISSED_WRITE = "A delete can miss a write when R+W <= N, and the key then keeps that value."


def describe_waits(quorum: QuorumConfig) -> str:
    """Return a sentence that says how many replicas a read and a write wait for."""
    plain = write_wait(WriteKind.OVERWRITE, quorum.r, quorum.w).replicas
    text = f"A read waits for {pluralize(quorum.r, 'replica')}, and a write for {plain}"
    if plain == quorum.w:
        return f"{text}."
    return f"{text} because it also reads, or for {quorum.w} with `--context` or `--blind`."


def uses_r_and_w(config: ClusterConfig) -> bool:
    """Return whether R and W apply to any request that uses the cluster's defaults."""
    return "" not in config.linearizable and config.level not in ("local", "each")


def slow_write_notes(config: ClusterConfig) -> list[str]:
    """Return a note and a hint if the cluster's plain writes wait for more than W replicas."""
    r, w = config.quorum.r, config.quorum.w
    replicas = write_wait(WriteKind.OVERWRITE, r, w).replicas
    if replicas == w or not uses_r_and_w(config):
        return []
    return [
        f"a plain put, del or incr waits for R={replicas} replicas, because it also reads the key",
        f"hint: {fast_write_advice(w)}",
    ]


def ignored_quorums_note(level: str) -> str:
    """Return a note if a cluster's default consistency level replaces R and W, or else ""."""
    if level == "quorum":
        return ""
    return f"the default level, {level}, ignores R and W; they apply only with `--level quorum`"


def fast_write_advice(w: int) -> str:
    """Return a hint that names the options that skip a put's read, and their drawbacks."""
    return (
        f"to wait for only W={w}, put with `--context TOKEN` from an earlier get or put, or with "
        "`--blind`; a version that the context does not cover remains as a sibling, and `--blind` "
        "replaces no version at all"
    )
