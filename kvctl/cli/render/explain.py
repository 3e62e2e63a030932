"""The `--explain` text for commands that show the store's internals.

Most functions take the document that their command prints as JSON. They yield sentences that first
define the terms and then interpret the numbers for the current cluster.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from kvctl.analysis.diagrams.range_strip import (
    DYNAMO_NOTE,
    FALLBACK_LEGEND,
    RangeStrip,
    plain_lines,
)
from kvctl.analysis.keys.version_clocks import VersionClocks, describe_versions
from kvctl.analysis.keys.write_clock import Dot
from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.schemas.cluster import BeliefDocument, GossipDocument, RingDocument
from kvctl.schemas.replication import HintsDocument
from kvctl.text.dots import format_dot
from kvctl.text.durations import format_duration
from kvctl.text.node_names import join_with_and, sort_names
from kvctl.text.plural import pluralize
from kvctl.text.write_waits import MISSED_WRITE, describe_waits
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.ring.partitioner import hash_of
from kvctl_node.ring.preference_list import SINGLE_DC
from kvctl_node.topology.active_ring import ActiveRing

EXPLAINED_MAX = 3
"""The maximum number of conflicting keys to explain individually."""
STRIP_WIDTH_MAX = 80
_FEW_KEYS = 5
_LEAF_COST_BYTES_MAX = 3000
"""The maximum cost of locating one differing leaf: 32 + 32 + 64 hashes plus the leaf's keys."""


_QUORUM_BY_LEVEL = {
    "local": "Reads and writes wait for a majority of the replicas in one data center.",
    "each": "A write waits for a majority of the replicas in every data center, and a read waits "
    "for a majority in one data center.",
}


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
    """Explain step by step how a key maps to its replicas.

    `level` is the consistency level, or "" if the cluster has no named data centers. `dcs` has each
    node's data center. The drawing of the ring fits in `width` columns.
    """
    ring = active.map
    name, position, partition = key.decode(), hash_of(key)[0], ring.partition_of(key)
    primaries, fallbacks = active.preference_list(partition)
    yield f"1. Key {name!r} hashes to token {position:#018x} (MurmurHash3, on a ring of 2^64)."
    yield f"2. The token falls in range {partition}, one of {ring.partitions} equal token ranges."
    yield f"3. A table gives that range's primary replicas (N={ring.n}): {', '.join(primaries)}."
    yield from _draw_strip(RangeStrip.from_ring(active, partition), dcs, width)
    yield f"4. {DYNAMO_NOTE}"
    yield "   It is computed in advance, and `kvctl ring` shows each node's share."
    yield (
        "   The replicas of a range are on different nodes, and in different zones if there are "
        "enough zones."
    )
    yield "   Nodes share the table by gossip, so any node can accept a request."
    if is_linearizable:
        yield (
            f"5. The key is linearizable, so every request waits for a majority of its primary "
            f"replicas ({majority(ring.n)}), whatever R and W are."
        )
        if (move := active.old_and_new(partition)) is not None:
            old, new = (", ".join(replicas) for replicas in move)
            yield (
                f"   The range is moving, so each Paxos round needs a majority of the old replicas "
                f"({old}) and of the new ({new})."
            )
        yield "6. A linearizable key never uses fallback nodes."
        return
    first, *rest = _describe_key_waits(quorum, level)
    yield f"5. {first}"
    yield from (f"   {sentence}" for sentence in rest)
    yield from (f"   {sentence}" for sentence in _explain_move(active, partition, quorum, level))
    yield from _explain_fallbacks(active, fallbacks, quorum.mode, level)


def _draw_strip(strip: RangeStrip, dcs: Mapping[str, str], width: int) -> Iterator[str]:
    def label(name: str) -> str:
        return f"{name}@{dcs[name]}" if name in dcs else name

    indent = " " * 5
    lines = plain_lines(strip.lines(min(width, STRIP_WIDTH_MAX) - len(indent), label))
    yield from (indent + line for line in lines)
    if strip.fallbacks:
        yield f"   {FALLBACK_LEGEND}: {', '.join(strip.fallbacks)}."
    yield "   The primary replicas and any fallback nodes form the key's preference list."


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


def _describe_key_waits(quorum: QuorumConfig, level: str) -> Iterator[str]:
    if level in _QUORUM_BY_LEVEL:
        yield _QUORUM_BY_LEVEL[level]
        return
    yield describe_waits(quorum)
    if level:
        yield "Replicas in any data center count toward these quorums."
    if quorum.r + quorum.w <= quorum.n:
        yield MISSED_WRITE


def _explain_fallbacks(
    active: ActiveRing, fallbacks: Sequence[str], mode: str, level: str
) -> Iterator[str]:
    if not fallbacks and len(active.map.members) > active.map.n:
        yield "6. The key has no fallback nodes, because the other nodes are joining or leaving."
    elif not fallbacks:
        yield "6. The key has no fallback nodes, because every node is a primary replica."
    elif mode == "strict":
        yield (
            "6. Strict mode does not use fallback nodes, so a request fails if too few primary "
            "replicas are reachable."
        )
    else:
        where = " in its data center" if level else ""
        yield (
            f"6. If a primary replica is unreachable, the first reachable fallback node"
            f"{where}, if there is one, takes its place and stores a hint."
        )


def explain_ring(document: RingDocument, n: int, limits: Sequence[str] = ()) -> Iterator[str]:
    """Explain the token ring and each node's share of it. `n` is the replication factor.

    `limits` are the clauses of `describe_capacity_limits`.
    """
    yield (
        "The ring is the space of all key hashes, divided into "
        f"{document.partitions} equal token ranges."
    )
    yield "A key belongs to the range that contains its hash (see `kvctl where KEY --explain`)."
    replicas = sum(owner.replicas for owner in document.owners)
    yield (
        f"The replication factor is {n}, so each token range has {pluralize(n, 'replica')} "
        f"({replicas} in total, called virtual nodes in Dynamo and Riak)."
    )
    yield "The replicas of a range are always on different nodes."
    rule = "Each node is assigned replicas in proportion to its capacity (the TARGET column)"
    yield f"{rule}, except that:" if limits else f"{rule}."
    yield from (f"  {limit}." for limit in limits)
    most_loaded = max(document.owners, key=lambda owner: owner.share - owner.target)
    if f"{most_loaded.share:.2%}" == f"{most_loaded.target:.2%}":
        yield "No node in this cluster is assigned more than its target share."
    else:
        yield (
            f"{most_loaded.node} is furthest above its target, "
            f"with {pluralize(most_loaded.replicas, 'replica')}: "
            f"{most_loaded.share:.2%} instead of {most_loaded.target:.2%}."
        )
    yield "The FIRST column counts the ranges whose preference list starts with that node."
    yield (
        "All replicas are equal peers. A long-running client prefers the first for its writes, but "
        "a command such as `kvctl put` does not fetch the ring, and can use any of them."
    )
    yield f"The epoch ({document.epoch}) is the version number of the cluster topology."
    yield "A membership or capacity change advances the epoch and moves as little data as possible."
    yield (
        "The table shows where ranges are assigned, not which nodes are up or have the data; run "
        "`kvctl node changes` to see whether ranges are still moving."
    )


def _explain_late_peers(*, uses_fallbacks: bool) -> Iterator[str]:
    yield "The time after `late` is the round trip to that peer, or the duration of its commits."
    yield (
        "A peer is late if two round trips to it may exceed the replica timeout, and too late if "
        "even one may."
    )
    if uses_fallbacks:
        yield "No fallback node replaces a late peer, so a request that needs it waits for it."


def explain_gossip(
    document: GossipDocument,
    suspect_after_ms: int,
    silent: Iterable[str] = (),
    details: Callable[[Sequence[str], Sequence[str]], Iterable[str]] = lambda *_: (),
    *,
    uses_fallbacks: bool = True,
) -> Iterator[str]:
    """Explain the suspect and down states, and list the nodes that are in them.

    `silent` names the nodes that did not respond to this command. `details(members, viewers)`
    explains when and why the viewers marked those members. `uses_fallbacks` is true if fallback
    nodes can replace a replica that is down.
    """
    window = format_duration(suspect_after_ms / 1000)
    yield "Each node increments its own heartbeat and gossips the latest heartbeats of its peers."
    yield "Each row shows the cluster as one node sees it, which may differ from the actual state."
    yield (
        "The time after `suspect` or `down` is the age of that peer's last heartbeat, but at most "
        "the time since the row's node started or resumed."
    )
    yield f"A peer is suspect if it does not respond or its heartbeat is more than {window} old."
    yield (
        "A killed node is suspected at once, because its connections close; a partition or a pause "
        "closes none, so it takes a timeout."
    )
    yield (
        f"A node marks a peer down when it has received no heartbeat from it for {window}, "
        "directly or through gossip, and a second node reports the same."
    )
    yield "A single broken link is therefore not enough to mark a node down."
    if any(view.pace for row in document.views.values() for view in row.values()):
        yield from _explain_late_peers(uses_fallbacks=uses_fallbacks)
    suspicions = group_suspicions(document)
    for (state, viewers), members in suspicions.items():
        verb = "considers" if len(viewers) == 1 else "consider"
        subjects = join_with_and(members)
        yield f"{join_with_and(viewers)} {verb} {subjects} {state}."
        if state == "suspect":
            views = [document.views[viewer][member] for viewer in viewers for member in members]
            yield from _explain_why_not_down(views, window)
        elif uses_fallbacks:
            yield (
                f"If a write can proceed without {subjects}, a reachable fallback node or else the "
                "coordinator stores a hint."
            )
        else:
            yield f"If a write can proceed without {subjects}, its coordinator stores a hint."
        yield from details(members, viewers)
    suspected = {member for members in suspicions.values() for member in members}
    if unnoticed := sort_names(set(silent) - suspected):
        yield (
            f"{join_with_and(unnoticed)} did not respond to this command, but no row shows that "
            f"yet; detecting a failure can take {window} or more."
        )
    elif not suspicions:
        yield "No node in this cluster considers a peer suspect or down."


def _explain_why_not_down(views: Sequence[BeliefDocument], window: str) -> Iterator[str]:
    """Explain why suspect peers are not marked down, if all `views` have the same reason."""
    # A view lists observers only once the peer's heartbeat has timed out.
    timed_out = [bool(view.observers) for view in views]
    if all(timed_out):
        yield (
            f"The heartbeat is more than {window} old, but no current report from a second node "
            "has arrived to confirm that."
        )
    elif not any(timed_out):
        yield "Direct contact has failed, but the heartbeat has not timed out."


def group_suspicions(document: GossipDocument) -> dict[tuple[str, tuple[str, ...]], list[str]]:
    """Group the suspect and down members by their state and the nodes that report that state."""
    viewers: dict[tuple[str, str], list[str]] = {}
    for viewer, row in document.views.items():
        for member, liveness in row.items():
            if liveness.state in ("suspect", "down"):
                viewers.setdefault((liveness.state, member), []).append(viewer)
    groups: dict[tuple[str, tuple[str, ...]], list[str]] = {}
    for (state, member), reporters in sorted(viewers.items()):
        groups.setdefault((state, tuple(reporters)), []).append(member)
    return groups


def explain_siblings(
    conflicts: Mapping[str, tuple[Sequence[Dot], VersionClocks]], others: int
) -> Iterator[str]:
    """Explain siblings and identify the writes that created them.

    `conflicts` has the siblings of the first few keys and their own clocks, and `others` is the
    number of additional keys with siblings.
    """
    yield "Siblings are concurrent versions of a key: each was written without seeing the others."
    yield (
        "Siblings come from simultaneous writes, writes on both sides of a network partition, or "
        "writes with a stale causal context or --blind."
    )
    yield "The store keeps all siblings and never picks a winner."
    yield "A version is identified by its coordinator and a counter, such as n1:3."
    yield "Its vector clock covers the version itself and the writes that it had seen."
    for key, (dots, clocks) in conflicts.items():
        versions = list(map(format_dot, dots))
        conflict = f"Key {key} has concurrent versions {join_with_and(versions)}"
        why = Advice("run {} to see their history", command_arguments("why", [key]))
        yield f"{Advice.join(conflict, why)}."
        yield from (f"  {fact}" for fact in describe_versions(clocks))
    if others:
        keys = pluralize(others, "other key")
        yield f"{keys} listed above also acquired siblings in one of these ways."
    if conflicts:
        yield "Run `kvctl resolve KEY` to resolve the siblings of a key."
        yield "`kvctl put` also replaces all the siblings that it can read."
    else:
        yield "No keys in this cluster have siblings."


def explain_hints(document: HintsDocument) -> Iterator[str]:
    """Explain hinted handoff and describe each pending hint queue."""
    yield "A hint is a write that one node stores on behalf of an unreachable replica."
    yield "The node that stores a hint delivers it when the replica is back, then deletes the hint."
    yield "All missed writes to a key share one hint, which delivers the key's current versions."
    for queue in document.queues:
        age = format_duration(max(queue.oldest_ms, 1) / 1000)
        ages = f"{age} old" if queue.count == 1 else f"up to {age} old"
        yield f"{queue.holder} has {pluralize(queue.count, 'hint')} for {queue.target} ({ages})."
        if queue.state != HintState.DELIVERING:
            yield f"That queue is not draining: {queue.reason}."
            yield f"To fix that, {REMEDIES[queue.state]}."
    if not document.queues:
        yield "No hints are pending in this cluster."
        yield "Run `kvctl events --kind hint_stored,hint_delivered` to see earlier hints."


def explain_exchanges(rows: Sequence[ComparisonRow]) -> Iterator[str]:
    """Explain what each Merkle tree exchange found, and the traffic it saved over a full copy."""
    yield "A Merkle tree summarizes the data on a node as a hierarchy of hashes."
    yield (
        "Two nodes compare their root hashes, descend only into the branches that differ, and then "
        "compare the keys in the leaves that differ."
    )
    yield "If the replicas are in sync, the comparison takes a single small request."
    for row in rows:
        if row.state != "interrupted":
            yield from _describe_differences(row)
            yield _describe_traffic(row)
    if any(_is_mostly_hashes(row) for row in rows):
        yield (
            "Finding one differing leaf takes about 2 kB of hashes, even if the leaf holds little "
            "data, so the savings grow with the amount of data stored."
        )


def _is_mostly_hashes(row: ComparisonRow) -> bool:
    """Return True if an exchange spent most of its traffic on hashes.

    That is the case if it found only a few small keys, yet transferred more than a tenth of the
    bytes of a full copy.
    """
    few = 0 < row.keys_differing <= _FEW_KEYS
    small = row.bytes <= _LEAF_COST_BYTES_MAX * row.leaves_differing
    return few and small and row.bytes > row.full_copy_bytes / 10


def _describe_differences(row: ComparisonRow) -> Iterator[str]:
    """Describe the differences between a pair of nodes.

    Pairs are repaired concurrently, so another exchange may already have fixed some differences.
    """
    pair = f"{row.a} and {row.b}"
    leaves = pluralize(row.leaves_differing, "leaf", "leaves")
    keys = pluralize(row.keys_differing, "key")
    if not row.keys_differing:
        yield f"{pair} are in sync across {pluralize(row.partitions, 'shared range')}."
        if row.leaves_differing:
            yield f"{leaves} differed at first, but a concurrent repair had already fixed the keys."
    elif row.state != "repaired":
        yield f"{pair} differ on {keys} in {leaves}; nothing was repaired."
    elif not row.keys_repaired:
        yield f"{pair} differed on {keys}, but a concurrent repair synchronized them first."
    else:
        yield (
            f"{pair} differed on {keys} in {leaves} and repaired {row.keys_repaired:,} of the keys."
        )
        if row.keys_repaired < row.keys_differing:
            yield "A concurrent repair had already fixed the remaining keys."


def _describe_traffic(row: ComparisonRow) -> str:
    kinds = " of hashes, keys and records" if row.state == "repaired" else " of hashes and keys"
    sent = f"{row.a} and {row.b} exchanged {row.bytes:,} bytes{kinds if row.keys_differing else ''}"
    if row.full_copy_bytes <= row.bytes:
        return f"{sent}; sending all the data would have taken no more bytes."
    saved = 1 - row.bytes / row.full_copy_bytes
    share = f"{saved:.1%}" if saved < 0.999 else "over 99.9%"  # Never round up to 100%.
    return f"{sent}, {share} less than a full copy ({row.full_copy_bytes:,} bytes)."
