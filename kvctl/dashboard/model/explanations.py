"""Explanations for the dashboard's help, phrased in terms of the cluster being shown.

* Why is this node suspect, and since when?
* What do the current values of N, R and W guarantee?
* What do the counters in a key's vector clocks mean?
* How did a Merkle tree comparison find this key?
* Why do some nodes run a different version of kvctl, and how are they upgraded?
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.cluster_view.connectivity import liveness_reports
from kvctl.analysis.cluster_view.observation import KeyConflict, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.event_format import OUTAGE_KINDS, group_events, liveness_subject, outage_reason
from kvctl.analysis.keys.write_clock import format_clock
from kvctl.analysis.merkle.merkle_diff import LevelDiff, Pair, TreeLevel, TreePosition
from kvctl.cluster.config.explain import explain
from kvctl.dashboard.model.outages import outage
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.health.node_states import Condition
from kvctl.text.dots import format_dot
from kvctl.text.durations import format_duration
from kvctl.text.node_names import describe_outdated_nodes, format_names
from kvctl.text.plural import pluralize
from kvctl.text.write_waits import describe_waits
from kvctl_node import VERSION
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.events import KeysRepaired, NodeEvent
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of


class Explanation(NamedTuple):
    """A question and its answer."""

    question: str
    sentences: tuple[str, ...]
    has_advice: bool = False
    """Whether the sentences recommend keys or commands, and contain no stored data."""
    has_shell_advice: bool = False
    """Whether the sentences may recommend a `kvctl` command, and contain no stored data."""


# ---------------------------------------------------------------- node outages


def explain_outage(
    view: ClusterView,
    name: str,
    condition: Condition,
    now_ms: int,
    *,
    can_act: bool = True,
    is_selected: bool = False,
) -> Explanation | None:
    """Explain why a node is suspect, down, paused or cut off. Return None if it is up or unknown.

    Remedies are suggested only if `can_act` is true, which means that the dashboard is writable.
    A key is suggested only if the node `is_selected`, because it acts on the selected node.
    """
    if condition in (Condition.UP, Condition.UNKNOWN):
        return None
    sentences = (
        *_describe_causes(view, name, can_act, is_selected),
        *_describe_lost_contact(view, name, now_ms),
        *_describe_detection_speed(view, name, condition),
        _describe_failure_detection(view, name),
        *_describe_hints(view, name),
    )
    state = "cut off" if condition is Condition.CUT else condition.value
    return Explanation(f"Why is {name} {state}?", sentences, has_advice=can_act)


def _describe_lost_contact(view: ClusterView, name: str, now_ms: int) -> Iterator[str]:
    events = _last_outage(view, name)
    liveness = liveness_reports(view, name)
    suspecting = [
        observer for observer, entry in liveness.items() if entry.state in ("suspect", "down")
    ]
    if events and suspecting:
        reason, since_ms = outage_reason(events), events[0].at_ms
        detail = f": {reason}" if reason else ""
        yield (
            f"{format_names(suspecting)} lost contact with {name} at "
            f"{format_local_time(since_ms)[:8]} "
            f"({_format_ago(now_ms - since_ms)}){detail}."
        )
    elif suspecting:
        observers = format_names(suspecting)
        yield f"{observers} lost contact with {name} before the dashboard was opened."
    elif trusting := [observer for observer, entry in liveness.items() if entry.state == "up"]:
        verb = "considers" if len(trusting) == 1 else "consider"
        yield f"{format_names(trusting)} {verb} {name} to be up."
    if liveness:
        age_ms = min(entry.age_ms for entry in liveness.values())
        last_heartbeat = format_local_time(now_ms - age_ms)[:8]
        yield (
            f"The last heartbeat from {name} was seen at {last_heartbeat} ({_format_ago(age_ms)})."
        )


def _last_outage(view: ClusterView, name: str) -> list[NodeEvent]:
    """Return the events of the node's most recent outage, or an empty list if it has had none."""
    events = [event for event in view.events if liveness_subject(event) == name]
    groups = group_events(events)
    return next((group for group in reversed(groups) if group[0].kind in OUTAGE_KINDS), [])


def _describe_causes(
    view: ClusterView, name: str, can_act: bool, is_selected: bool
) -> Iterator[str]:
    found = outage(view, name)
    process = view.nodes[name].process
    if found and process:
        how = f"Press {found.key}" if is_selected else f"Type `:{found.verb} {name}`"
        advice = f" {how} to {found.verb} it." if can_act and found.key else ""
        yield f"The {name} process is {process.value}.{advice}"
    for fault in view.faults.values():
        others = {end for link in fault.node_links if name in link for end in link} - {name}
        if fault.cuts and others:
            cause = f"Fault {fault.id} cuts links between {name} and {format_names(others)}."
            advice = f" Type `:heal {fault.id}` to remove the fault." if can_act else ""
            yield cause + advice


def _describe_detection_speed(view: ClusterView, name: str, condition: Condition) -> Iterator[str]:
    if view.nodes[name].process is ProcessStatus.DEAD:
        yield "Its peers suspected it at once, because its connections closed."
    elif condition in (Condition.PAUSED, Condition.CUT):
        yield "Its connections stay open, so its peers suspect it only after a timeout."


def _describe_failure_detection(view: ClusterView, name: str) -> str:
    """Describe the rule by which nodes mark a peer as suspect or down."""
    down = [row for row in view.liveness.values() if name in row and row[name].state == "down"]
    if down:
        return (
            f"{name} is marked down because two nodes have received no heartbeat from it, "
            "directly or through gossip."
        )
    return (
        "The dashboard shows a node as suspect when most responding nodes suspect it. A node is "
        "marked down when two nodes have received no heartbeat from it, directly or through "
        "gossip, for the time set by `timing.suspect_after_ms`."
    )


def _describe_hints(view: ClusterView, name: str) -> Iterator[str]:
    """Say which responding nodes store hints for the node, if any do."""
    counts = {
        holder: queue.latest.count
        for (holder, target), queue in view.hints.items()
        if target == name and queue.latest.count and view.nodes[holder].answers
    }
    if counts:
        verb = "stores" if len(counts) == 1 else "store"
        hints = pluralize(sum(counts.values()), "hint")
        yield f"{format_names(counts)} {verb} {hints} for {name}, with writes that it has missed."


def _format_ago(duration_ms: int) -> str:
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
            f"{describe_outdated_nodes(others)}, but this dashboard is version {VERSION}.",
            "After a kvctl upgrade, each node keeps running the old version until it is restarted.",
            "Run `kvctl restart --all`. Until then, faults, settings and members cannot change.",
        ),
        has_shell_advice=True,
    )


# ---------------------------------------------------------------- N, R and W


_LEVELS = {
    "local": "At consistency level `local`, reads and writes wait for a majority of the replicas "
    "in the local data center, regardless of R and W. A read sees the writes that were "
    "acknowledged in the same data center.",
    "each": "At consistency level `each`, a write waits for a majority in every data center and a "
    "read waits for a majority in one data center, regardless of R and W. A read sees every "
    "write made at this level.",
}


def explain_quorum(quorum: QuorumConfig) -> Explanation:
    """Explain whether the quorum settings guarantee that a read sees the preceding write."""
    n, r, w = quorum.n, quorum.r, quorum.w
    guarantees = explain(quorum, has_dcs=isinstance(quorum, MultiDcQuorum)).guarantees
    sentences = [
        f"Each key is stored on N={pluralize(n, 'node')}. {describe_waits(quorum)}",
        *(guarantee.text for guarantee in guarantees[:2]),
    ]
    if isinstance(quorum, MultiDcQuorum) and quorum.level in _LEVELS:
        sentences = [_LEVELS[quorum.level], "Run `kvctl config explain` for details."]
    return Explanation(
        f"What do N={n}, R={r} and W={w} mean?", tuple(sentences), has_shell_advice=True
    )


# ---------------------------------------------------------------- vector clocks


VERSIONS_MAX = 3
"""The maximum number of siblings to describe individually."""


def explain_siblings(conflict: KeyConflict) -> Explanation:
    """Say which writes each sibling has seen, and then why none supersedes the others."""
    dots, sentences = [format_dot(version.dot) for version in conflict.versions], []
    for index, version in enumerate(conflict.versions[:VERSIONS_MAX]):
        others = " or ".join([*dots[:index], *dots[index + 1 :]][:VERSIONS_MAX])
        clock = format_clock(version.clock) if version.clock else "unknown without its event"
        sentences.append(f"Write {dots[index]} had not seen {others}. Its own clock is {clock}.")
    sentences += [
        "A clock counts the writes that a version has seen, for each node that coordinated any.",
        "A version supersedes another only if it has seen all of the other's writes.",
    ]
    return Explanation("How do I read a vector clock?", tuple(sentences))


# ---------------------------------------------------------------- Merkle tree comparisons


KEYS_NAMED_MAX = 3
_MERKLE_OVERVIEW = (
    "Each node hashes every key with its vector clock, then combines the hashes by leaf, by token "
    "range, and so on up to the root. The nodes compare their roots and descend only into the "
    "branches whose hashes differ."
)


def explain_comparison(
    pair: Pair, ring: PartitionMap, levels: Sequence[LevelDiff], repair: KeysRepaired | None
) -> Explanation:
    """Explain how a pair of nodes finds the keys that differ.

    `levels` is the displayed path through the tree, from the root down. `repair` is the pair's most
    recent `keys_repaired` event, if any.
    """
    return Explanation(
        f"How do {pair[0]} and {pair[1]} find the keys that differ?",
        (_MERKLE_OVERVIEW, *_describe_repair(pair, ring, repair), *_describe_differences(levels)),
    )


def merkle_path(pair: Pair, key: bytes, ring: PartitionMap) -> list[str]:
    """Return the names of the subtrees that contain `key`, from the root down."""
    leaf = ring.partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key)
    return TreePosition(pair, TreeLevel.KEYS, leaf).path


def _describe_differences(levels: Sequence[LevelDiff]) -> Iterator[str]:
    if not levels or levels[0].problem:
        return
    if not levels[0].differing:
        yield "The root hashes match, so one small request confirmed that the nodes are in sync."
    leaf = levels[-1]
    for key in [entry for entry in leaf.keys if not entry.is_equal][:KEYS_NAMED_MAX]:
        first, second = (
            "is missing" if clock is None else f"has vector clock {clock}" for clock in key.clocks
        )
        node, peer = leaf.position.pair
        yield (
            f"Key {key.key} ({' > '.join(leaf.position.path)}) {first} on {node} and {second} on "
            f"{peer}."
        )


def _describe_repair(pair: Pair, ring: PartitionMap, repair: KeysRepaired | None) -> Iterator[str]:
    if repair is None:
        return
    names = repair.keys or ()
    repaired_at = format_local_time(repair.at_ms)[:8]
    for name in names[:KEYS_NAMED_MAX]:
        path = " > ".join(merkle_path(pair, name.encode(), ring))
        yield f"Key {name} was repaired at {repaired_at} after the hashes differed along {path}."
    more = repair.count - len(names[:KEYS_NAMED_MAX])
    if more > 0:
        yield f"{pluralize(more, 'more key was', 'more keys were')} repaired at the same time."
