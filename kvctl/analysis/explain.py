"""Explanations for the dashboard's help, phrased in terms of the cluster being shown.

* Why is this node suspect, and since when?
* What do the current values of N, R and W guarantee?
* What do the counters in a key's vector clocks mean?
* How did a Merkle tree comparison find this key?
* Why do some nodes run a different version of kvctl, and how are they upgraded?
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import clock_time
from kvctl.analysis.event_format import ABSENCE, incidents, member_of, reason_in
from kvctl.analysis.merkle_diff import Level, LevelSeen, Pair, TreePosition
from kvctl.analysis.model.connectivity import beliefs_about
from kvctl.analysis.model.dc_quorum import CenterQuorum
from kvctl.analysis.model.observation import KeyConflict, ProcessWord
from kvctl.analysis.model.state import ClusterView, Condition
from kvctl.analysis.sibling_clocks import common_past
from kvctl.cluster.config.explain import explain
from kvctl.text.durations import format_duration
from kvctl.text.node_names import listed_names, natural_order, still_run
from kvctl.text.plural import counted
from kvctl.text.width import cut_middle, steady
from kvctl_node import VERSION
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of


class Explanation(NamedTuple):
    """A question and its answer."""

    question: str
    sentences: tuple[str, ...]


# ---------------------------------------------------------------- node outages


_CAUSES = {
    ProcessWord.DEAD: ("The {} process has exited.", " Press R to restart it."),
    ProcessWord.STOPPED: ("{} was stopped.", " Press R to start it."),
    ProcessWord.PAUSED: ("{} is paused and cannot respond.", " Press P to resume it."),
}
"""Templates for the cause and the remedy of each process state."""


def explain_absence(
    view: ClusterView, name: str, condition: Condition, now_ms: int, *, can_act: bool = True
) -> Explanation | None:
    """Explain why a node is suspect, down, paused or cut off. Return None if it is up or unknown.

    Remedies are suggested only if `can_act` is true, which means that the dashboard is writable.
    """
    if condition in (Condition.UP, Condition.UNKNOWN):
        return None
    sentences = (
        *_who_misses_it(view, name, now_ms),
        *_causes(view, name, can_act),
        _rule(view, name),
    )
    state = "cut off" if condition is Condition.CUT else condition.value
    return Explanation(f"Why is {name} {state}?", sentences)


def _who_misses_it(view: ClusterView, name: str, now_ms: int) -> Iterator[str]:
    outage = _last_absence(view, name)
    liveness = beliefs_about(view, name)
    suspecting = [
        observer for observer, entry in liveness.items() if entry.state in ("suspect", "down")
    ]
    if outage and suspecting:
        reason, since_ms = reason_in(outage), outage[0].at_ms
        yield (
            f"{listed_names(suspecting)} lost contact with {name} at {clock_time(since_ms)[:8]} "
            f"({_ago(now_ms - since_ms)}){reason and f': {reason}'}."
        )
    elif suspecting:
        observers = listed_names(suspecting)
        yield f"{observers} lost contact with {name} before the dashboard was opened."
    elif liveness:
        yield "The other nodes have not detected the failure yet."
    if liveness:
        age_ms = min(entry.age_ms for entry in liveness.values())
        last_heartbeat = clock_time(now_ms - age_ms)[:8]
        yield f"The last heartbeat from {name} was seen at {last_heartbeat} ({_ago(age_ms)})."


def _last_absence(view: ClusterView, name: str) -> list[NodeEvent]:
    """Return the events of the node's most recent outage, or an empty list if it has had none."""
    events = [event for event in view.events if member_of(event) == name]
    groups = incidents(events)
    return next((group for group in reversed(groups) if group[0].kind in ABSENCE), [])


def _causes(view: ClusterView, name: str, can_act: bool) -> Iterator[str]:
    node = view.nodes[name]
    if node.process in _CAUSES:
        cause, remedy = _CAUSES[node.process]
        yield cause.format(name) + remedy * can_act
    for fault in view.faults.values():
        others = {endpoint for link in fault.links if name in link for endpoint in link} - {name}
        if fault.cuts and others:
            cause = f"Fault {fault.id} cuts links between {name} and {listed_names(others)}."
            yield cause + f" Type :heal {fault.id} to remove it." * can_act


def _rule(view: ClusterView, name: str) -> str:
    """Describe the rule by which nodes mark a peer as suspect or down."""
    down = [row for row in view.beliefs.values() if name in row and row[name].state == "down"]
    if down:
        uses_fallbacks = view.quorum.mode == "sloppy" and len(view.nodes) > view.quorum.n
        handoff = (
            "Fallback nodes accept its writes and store them as hints."
            if uses_fallbacks
            else "The remaining replicas store hints for the writes that it misses."
        )
        return (
            f"{name} is marked down because two nodes have had no heartbeat from it by any path. "
            + handoff
        )
    return (
        "The dashboard shows a node as suspect when most responding nodes suspect it. A node is "
        "marked down when two nodes have had no heartbeat from it, by any path, for "
        "timing.suspect_after_ms."
    )


def _ago(duration_ms: int) -> str:
    return f"{format_duration(max(1000, duration_ms // 1000 * 1000) / 1000)} ago"


# ---------------------------------------------------------------- version skew


def other_versions(view: ClusterView) -> dict[str, str]:
    """Map each node that runs a different version of kvctl to that version."""
    return {name: node.version for name, node in view.nodes.items() if node.version}


def explain_versions(view: ClusterView) -> Explanation | None:
    """Explain version skew, or return None if no node is known to run a different version."""
    others = other_versions(view)
    if not others:
        return None
    return Explanation(
        "Why do some nodes show a version number?",
        (
            f"{still_run(others)}, but this dashboard is version {VERSION}.",
            "Upgrading kvctl does not affect a running node until you restart it.",
            "Run `kvctl restart --all --rolling` to restart the nodes one at a time.",
        ),
    )


# ---------------------------------------------------------------- N, R and W


_LEVELS = {
    "local": "At consistency level `local`, reads and writes wait for a majority of the replicas "
    "in one data center, regardless of R and W. A read sees writes made in the same data center.",
    "each": "At consistency level `each`, a write waits for a majority in every data center and a "
    "read for a local majority, regardless of R and W. A read sees every write made at this level.",
}


def explain_quorum(quorum: QuorumConfig) -> Explanation:
    """Explain whether the quorum settings guarantee that a read sees the preceding write."""
    n, r, w = quorum.n, quorum.r, quorum.w
    sentences = [
        f"Each key is stored on N={n} {'node' if n == 1 else 'nodes'}. A write waits for W={w} of "
        f"the replicas, and a read waits for R={r}.",
        *(guarantee.text for guarantee in explain(quorum).guarantees[:2]),
    ]
    if isinstance(quorum, CenterQuorum) and quorum.level in _LEVELS:
        sentences = [_LEVELS[quorum.level], "Run `kvctl config explain` for details."]
    return Explanation(f"What do N={n}, R={r} and W={w} mean?", tuple(sentences))


# ---------------------------------------------------------------- vector clocks


VERSIONS_MAX = 3
"""The maximum number of siblings to describe individually."""
KEY_WIDTH = 24


def explain_siblings(conflict: KeyConflict) -> Explanation:
    """Explain which writes each sibling has seen, and why none supersedes the others."""
    return Explanation("How do I read a vector clock?", tuple(_siblings(conflict)))


def _siblings(conflict: KeyConflict) -> Iterator[str]:
    key, (node, count) = cut_middle(steady(conflict.key), KEY_WIDTH), conflict.versions[0].dot
    yield "A key's vector clock records how many writes each node has coordinated."
    yield (
        f"A version of {key} is identified by its coordinator and a counter, such as "
        f"{node}:{count}."
    )
    past = {actor: seen for actor, seen in common_past(conflict).items() if seen}
    if past:
        counts = " ".join(f"{actor}:{past[actor]}" for actor in sorted(past, key=natural_order))
        yield f"All the siblings share the same history up to {counts}."
    dots = [f"{node}:{count}" for node, count in (version.dot for version in conflict.versions)]
    for index, dot in enumerate(dots[:VERSIONS_MAX]):
        others = [*dots[:index], *dots[index + 1 :]][:VERSIONS_MAX]
        yield f"Write {dot} had not seen {' or '.join(others)}."
    yield "A version supersedes another if its clock includes every write in the other's clock."
    yield "Each sibling includes a write that the others lack, so all of them are kept."


# ---------------------------------------------------------------- Merkle tree comparisons


KEYS_NAMED_MAX = 3
_PARTS = (
    "Each node hashes every key with its vector clock, then combines the hashes by leaf, by token "
    "range, and so on up to the root. The nodes compare their roots and descend only into the "
    "branches whose hashes differ."
)


def explain_comparison(
    pair: Pair, ring: PartitionMap, seen: LevelSeen | None, repair: NodeEvent | None
) -> Explanation:
    """Explain how a pair of nodes finds the keys that differ.

    `diff` is the tree level being displayed, if it has been fetched. `repair` is the pair's most
    recent `keys_repaired` event, if any.
    """
    return Explanation(
        f"How do {pair[0]} and {pair[1]} find the keys that differ?",
        (_PARTS, *_merged(pair, ring, repair), *_shown(seen)),
    )


def path_to(pair: Pair, key: bytes, ring: PartitionMap) -> list[str]:
    """Return the names of the subtrees that contain `key`, from the root down."""
    leaf = ring.partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key)
    return TreePosition(pair, Level.KEYS, leaf).path


def _shown(seen: LevelSeen | None) -> Iterator[str]:
    if seen is None or seen.problem:
        return
    if seen.place.level is Level.ROOT and not seen.differing:
        yield "The root hashes match, so one small request shows that the nodes are in sync."
    leaf = seen.leaf or seen
    for key in [entry for entry in leaf.keys if not entry.is_equal][:KEYS_NAMED_MAX]:
        first, second = (
            "is missing" if clock is None else f"has vector clock {clock}" for clock in key.clocks
        )
        node, peer = leaf.place.pair
        yield (
            f"Key {key.key} ({' > '.join(leaf.place.path)}) {first} on {node} and {second} on "
            f"{peer}."
        )


def _merged(pair: Pair, ring: PartitionMap, repair: NodeEvent | None) -> Iterator[str]:
    if repair is None:
        return
    keys = repair.fields.get("keys")
    names = [key for key in keys if isinstance(key, str)] if isinstance(keys, list) else []
    repaired_at = clock_time(repair.at_ms)[:8]
    for name in names[:KEYS_NAMED_MAX]:
        path = " > ".join(path_to(pair, name.encode(), ring))
        yield f"Key {name} was repaired at {repaired_at} after the hashes differed along {path}."
    more = int(repair.fields.get("count", len(names))) - len(names[:KEYS_NAMED_MAX])
    if more > 0:
        yield f"{counted(more, 'more key was', 'more keys were')} repaired at the same time."
