"""`--explain`: what a table of the store's insides says, in sentences about this very cluster.

Each function gets the document that its command prints as JSON. It yields sentences: first what the
terms mean, then what the figures say about this cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from kvctl.output.documents.cluster import GossipDocument, RingDocument
from kvctl.output.documents.replication import HintsDocument
from kvctl.output.text.command_lines import kvctl_command
from kvctl.output.text.counts import counted
from kvctl.output.text.durations import format_duration
from kvctl_node.config import QuorumConfig
from kvctl_node.ownership.ring.key_hash import hash_of
from kvctl_node.ownership.ring.partition_map import PartitionMap
from kvctl_node.protocol.admin_messages import ComparisonRow

EXPLAINED_MAX = 3
"""Keys with siblings that are spoken of one by one."""
_FEW_KEYS = 5
_LEAF_COST_BYTES_MAX = 3000
"""What finding one differing leaf takes at most: 32 + 32 + 64 hashes, and its keys."""


_QUORUM_AT = {
    "": "a write waits for W={w} of them, a read for R={r}",
    "quorum": "a write waits for W={w} of them, a read for R={r}, in whatever data center",
    "local": "a write and a read wait for a majority of those in one data center",
    "each": "a write waits for a majority in every data center, a read for one in its own",
}


def explain_place(
    ring: PartitionMap, key: bytes, quorum: QuorumConfig, level: str = ""
) -> Iterator[str]:
    """From the key to its owners, step by step. `level`: where there are several data centers."""
    name, position, partition = key.decode(), hash_of(key)[0], ring.partition_of(key)
    primaries, fallbacks = ring.preference_list(partition)
    others = f", then {', '.join(fallbacks)}" if fallbacks else ""
    yield f"1. hash: MurmurHash3 of {name!r} is {position:#018x}, a place on a circle of 2^64."
    yield (
        f"2. partition: the circle is cut into {ring.partitions} equal parts; the key lies in "
        f"part {partition}."
    )
    yield (
        f"3. preference list: {', '.join(primaries)}{others}. The first N={ring.n} own the part "
        "and keep its replicas."
    )
    yield (
        "4. why these: the parts were dealt out in advance, so that every node has its share "
        "(kvctl ring) and no two replicas of a part lie on one node, nor in one zone if there are "
        "enough zones. All nodes know the same list."
    )
    waits = _QUORUM_AT[level].format(w=quorum.w, r=quorum.r)
    yield f"5. quorum: {waits}; any node takes the request and passes it on."
    if not fallbacks:
        yield "6. stand-ins: none, every node is an owner."
    elif quorum.mode == "strict":
        yield "6. stand-ins: none in strict mode; with too few owners the request is refused."
    else:
        first = "the first other node of its data center" if level else fallbacks[0]
        yield (
            f"6. stand-ins: if an owner is away, {first} takes its place and keeps a hint "
            "for it. The order is that in which the next parts, clockwise, name other nodes."
        )


def explain_ring(document: RingDocument, n: int) -> Iterator[str]:
    """What the ring is, and why a node owns so much of it. `n`: owners of each partition."""
    yield (
        "the ring is the circle of all hashes of keys, cut into "
        f"{document.partitions} equal partitions. A key lies in the partition of its hash: "
        "kvctl where KEY --explain."
    )
    replicas = sum(owner.replicas for owner in document.owners)
    yield (
        f"each partition has {n} owners, on different nodes: that makes {replicas} replicas to "
        "deal out. A node gets so many of them as its capacity is a part of all capacities "
        "(TARGET); each of them is one of its virtual nodes."
    )
    most = max(document.owners, key=lambda owner: owner.share - owner.target)
    yield (
        f"furthest above its target is {most.node}, with {most.replicas} replicas: "
        f"{most.share:.2%} where it is entitled to {most.target:.2%}."
    )
    yield (
        "FIRST is of how many partitions a node is the first owner, whom clients ask first; the "
        "others hold the same data, and none of them is special."
    )
    yield (
        f"epoch {document.epoch} counts the maps there were: each change of members or capacities "
        "makes new ones, and moves as little as it can."
    )


def explain_gossip(
    document: GossipDocument,
    suspect_after_ms: int,
    silent: Iterable[str] = (),
    details: Callable[[Sequence[str], Sequence[str]], Iterable[str]] = lambda *_: (),
) -> Iterator[str]:
    """What suspect and down mean, and of whom it is said. `silent` did not answer just now.

    `details`: since when these viewers think so of these members, and why.
    """
    window = format_duration(suspect_after_ms / 1000)
    yield (
        "each node raises its own heartbeat and passes on what it knows of the others; a row is "
        "what one node believes, not what is true. A time is the age of the last heartbeat."
    )
    yield (
        f"suspect: it gives this node no answer, or its heartbeat is older than {window}. down: "
        "its heartbeat is that old here, by every path, and a second node says the same of its own "
        "knowledge: so one bad link takes nobody down."
    )
    beliefs = doubts_in(document)
    for (state, viewers), members in beliefs.items():
        verb, whose = ("is", "its place is") if len(members) == 1 else ("are", "their places are")
        told = f"{', '.join(members)} {verb} {state} to {', '.join(viewers)}"
        if state == "down":
            yield f"{told}: {whose} taken by stand-ins, which keep hints."
        elif len(viewers) == 1:
            yield f"{told} alone, and one node takes nobody down."
        else:
            yield (
                f"{told}: they get no answer. A node counts as down once two others have had no "
                f"heartbeat from it for {window} (timing.suspect_after_ms)."
            )
        yield from details(members, viewers)
    doubted = {member for members in beliefs.values() for member in members}
    unnoticed = sorted(set(silent) - doubted)
    if unnoticed:
        yield (
            f"{', '.join(unnoticed)} did not answer just now. The other nodes do not say so yet: "
            f"that may take {window}."
        )
    elif not beliefs:
        yield "here, all agree that nobody is away."


def doubts_in(document: GossipDocument) -> dict[tuple[str, tuple[str, ...]], list[str]]:
    """(Suspect or down, who thinks so) → of whom."""
    viewers: dict[tuple[str, str], list[str]] = {}
    for viewer, row in document.views.items():
        for member, belief in row.items():
            if belief.state in ("suspect", "down"):
                viewers.setdefault((belief.state, member), []).append(viewer)
    doubts: dict[tuple[str, tuple[str, ...]], list[str]] = {}
    for (state, member), by in sorted(viewers.items()):
        doubts.setdefault((state, tuple(by)), []).append(member)
    return doubts


def explain_siblings(dots: Mapping[str, Sequence[str]], others: int) -> Iterator[str]:
    """What siblings are, and which writes made them. `dots`: of the versions, for a few keys;
    `others`: how many more keys have siblings."""
    yield (
        "siblings are versions of one key that were written without knowledge of each other: at "
        "the same moment, on two sides of a cut network, with an old context, or with --blind. "
        "All are kept; the store never chooses. A version is named by the node that took the "
        "write, and its count there."
    )
    for key, versions in dots.items():
        yield (
            f"{key}: {', '.join(versions[:-1])} and {versions[-1]} had not seen each other. "
            f"{kvctl_command('why', key)} tells how that came."
        )
    if others:
        yield f"{others} more of the keys above came to their siblings in one of these ways, too."
    if dots:
        yield "kvctl resolve KEY settles one; a put replaces all that it can read."
    else:
        yield "here, no key has siblings."


def explain_hints(document: HintsDocument) -> Iterator[str]:
    """What a hint is, and who waits for whom."""
    yield (
        "a hint is a write kept by one node for another that could not be reached: the holder "
        "brings it home as soon as the target answers, and then forgets it."
    )
    for queue in document.queues:
        held = ", and delivery is on hold (kvctl hints release)" if queue.held else ""
        yield (
            f"{queue.holder} keeps {counted(queue.count, 'write')} for {queue.target}, the oldest "
            f"for {format_duration(max(queue.oldest_ms, 1) / 1000)}{held}."
        )
    if not document.queues:
        yield "here, nothing waits; kvctl events --kind hint_stored,hint_delivered shows what did."


def explain_pairs(rows: Sequence[ComparisonRow]) -> Iterator[str]:
    """What a comparison by Merkle trees sent, and what it saved."""
    yield (
        "a Merkle tree holds hashes of hashes: two nodes compare the root, then only the branches "
        "that differ, then the keys in those leaves. Equal data costs one small question."
    )
    for row in rows:
        if row.state != "interrupted":
            yield f"{row.a} and {row.b}{_found(row)}: {_cost(row)}."
    if any(_is_mostly_hashes(row) for row in rows):
        yield (
            "why so much for so few keys: the hashes on the way to one differing leaf take about "
            "2 kB, however small its keys are. The more is stored, the more is saved."
        )


def _is_mostly_hashes(row: ComparisonRow) -> bool:
    """Whether a few small keys cost a good part of a full copy."""
    few = 0 < row.keys_differing <= _FEW_KEYS
    small = row.bytes <= _LEAF_COST_BYTES_MAX * row.leaves_differing
    return few and small and row.bytes > row.full_copy_bytes / 10


def _found(row: ComparisonRow) -> str:
    """Pairs are repaired at the same time, so one may find mended what it saw differ."""
    leaves = counted(row.leaves_differing, "leaf", "leaves")
    keys = counted(row.keys_differing, "key")
    if not row.keys_differing:
        same = f" hold the same in {row.partitions} partitions"
        mended = f"; {leaves} differed at first, but others had mended the keys meanwhile"
        return same + mended if row.leaves_differing else same
    if row.state != "repaired":
        return f": {leaves} and {keys} differ, nothing was moved"
    if not row.keys_repaired:
        return f": {keys} differed at first, but others had mended all before they were merged here"
    rest = ", others had mended the rest" if row.keys_repaired < row.keys_differing else ""
    return f": {leaves} and {keys} differed, {row.keys_repaired:,} merged here{rest}"


def _cost(row: ComparisonRow) -> str:
    kinds = " of hashes, keys and records" if row.state == "repaired" else " of hashes and keys"
    sent = f"{row.bytes:,} bytes{kinds if row.keys_differing else ''} were sent"
    if row.full_copy_bytes <= row.bytes:
        return f"{sent}; so little is stored that a full copy would have taken no more"
    saved = 1 - row.bytes / row.full_copy_bytes
    share = f"{saved:.1%}" if saved < 0.999 else "more than 99.9%"  # never all of it
    return f"{sent}, where a full copy takes {row.full_copy_bytes:,}: {share} saved"
