"""The text of `kvctl where --explain`."""

from collections.abc import Iterator, Mapping

from kvctl.analysis.diagrams.range_strip import (
    FALLBACK_LEGEND,
    FALLBACK_MARK,
    RangeStrip,
    plain_lines,
)
from kvctl.schemas.cluster import PlaceDocument
from kvctl.text.node_names import join_with_and
from kvctl.text.write_waits import describe_waits
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partitioner import hash_of
from kvctl_node.ring.preference_list import SINGLE_DC
from kvctl_node.topology.active_ring import ActiveRing

STRIP_WIDTH_MAX = 80
_QUORUM_BY_LEVEL = {
    "local": "Reads and writes wait for a majority of the replicas in one data center.",
    "each": "A write waits for a majority of the replicas in every data center, and a read waits "
    "for a majority in one data center.",
}


def summarize_placement(place: PlaceDocument) -> str:
    return f"Key {place.key!r} belongs on {join_with_and(place.primaries)}."


def explain_placement(
    active: ActiveRing,
    key: bytes,
    quorum: QuorumConfig,
    level: str = "",
    *,
    is_linearizable: bool = False,
    dcs: Mapping[str, str] = SINGLE_DC,
    width: int = STRIP_WIDTH_MAX,
) -> Iterator[str]:
    """Draw a key's place on the ring, and say which nodes its requests wait for.

    `level` is the consistency level, or "" if the cluster has no named data centers. `dcs` has each
    node's data center. The drawing of the ring fits in `width` columns.
    """
    ring = active.map
    partition = ring.partition_of(key)
    yield (
        f"{key.decode()!r} hashes to token {hash_of(key)[0]:#018x}, "
        f"in range {partition} of {ring.partitions:,}:"
    )
    strip = RangeStrip.from_ring(active, partition)
    yield from _draw_strip(strip, dcs, width)
    if is_linearizable:
        yield (
            "The key is linearizable, so every request waits for a majority of its primary "
            f"replicas ({majority(ring.n)}), and none uses a fallback node."
        )
        if (move := active.old_and_new(partition)) is not None:
            old, new = (", ".join(replicas) for replicas in move)
            yield (
                f"The range is moving, so each Paxos round needs a majority of the old replicas "
                f"({old}) and of the new ({new})."
            )
        return
    yield _describe_fallbacks(active, strip, quorum.mode, level)
    yield _QUORUM_BY_LEVEL.get(level) or describe_waits(quorum)
    yield from _explain_move(active, partition, quorum, level)


def _draw_strip(strip: RangeStrip, dcs: Mapping[str, str], width: int) -> Iterator[str]:
    def label(name: str) -> str:
        return f"{name}@{dcs[name]}" if name in dcs else name

    indent = "  "
    lines = plain_lines(strip.lines(min(width, STRIP_WIDTH_MAX) - len(indent), label))
    yield from (indent + line for line in lines)


def _describe_fallbacks(active: ActiveRing, strip: RangeStrip, mode: str, level: str) -> str:
    if not strip.fallbacks and len(active.map.members) > active.map.n:
        return "The key has no fallback nodes, because the other nodes are joining or leaving."
    if not strip.fallbacks:
        return "The key has no fallback nodes, because every node is a primary replica."
    if mode == "strict":
        return f"Strict mode does not use the fallback nodes ({FALLBACK_MARK})."
    where = ", in its data center" if level else ""
    return f"{FALLBACK_LEGEND}{where}: {', '.join(strip.fallbacks)}."


def _explain_move(
    active: ActiveRing, partition: int, quorum: QuorumConfig, level: str
) -> Iterator[str]:
    """Explain the two replica sets of a range, if it is moving."""
    move = active.old_and_new(partition)
    if move is None:
        return
    old, new = move
    is_reading_old = active.map.owners[partition] == old
    if level in _QUORUM_BY_LEVEL:
        needs = f"that quorum in both the old replicas ({', '.join(old)}) and the new"
    else:
        # A change of the replication factor also changes the default W.
        w = quorum.w if quorum.n == active.map.n else active.read_w
        second_w = active.second_set_w(active.moving[partition], w)
        old_w, new_w = (w, second_w) if is_reading_old else (second_w, w)
        needs = f"{old_w} of the old replicas ({', '.join(old)}) and {new_w} of the new"
    yield f"The range is moving, so a write needs {needs} ({', '.join(new)})."
    if is_reading_old:
        yield "Reads use the old replicas until the new ones have caught up."
    else:
        yield "Reads already use the new replicas."
