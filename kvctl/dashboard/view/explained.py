"""Answers to questions that a picture raises, in sentences about this very cluster.

* Why is this node suspected, and since when?
* What do N, R and W mean together, for the setting in force?
* What do the numbers in the clocks of a key say?
* How did a Merkle comparison find this key?
* Why do nodes run another version of kvctl, and how does that end?
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.cluster.settings.guarantees.quorums import explain
from kvctl.dashboard.view.drawing.space_time import clock_time
from kvctl.dashboard.view.picture.center_quorum import CenterQuorum
from kvctl.dashboard.view.picture.condition import beliefs_about
from kvctl.dashboard.view.picture.observation import KeyConflict, ProcessWord
from kvctl.dashboard.view.picture.state import ClusterView, Condition
from kvctl.dashboard.view.questions.event_words import ABSENCE, incidents, member_of, reason_in
from kvctl.dashboard.view.questions.merkle_descent import Level, LevelSeen, Pair, TreePosition
from kvctl.dashboard.view.questions.sibling_clocks import common_past
from kvctl.output.text.cells import cut_middle, steady
from kvctl.output.text.counts import counted
from kvctl.output.text.durations import format_duration
from kvctl.output.text.node_names import listed_names, natural_order, still_run
from kvctl_node import VERSION
from kvctl_node.config import QuorumConfig
from kvctl_node.ownership.ring.key_hash import LEAVES_PER_PARTITION, leaf_of
from kvctl_node.ownership.ring.partition_map import PartitionMap
from kvctl_node.protocol.events import NodeEvent


class Explanation(NamedTuple):
    """A question and its answer."""

    question: str
    sentences: tuple[str, ...]


# ---------------------------------------------------------------- who is away


_CAUSES = {
    ProcessWord.DEAD: ("Its process has ended.", " R starts it again."),
    ProcessWord.STOPPED: ("It was stopped.", " R starts it again."),
    ProcessWord.PAUSED: ("Its process is paused, so it answers nobody.", " P lets it go on."),
}
"""What happened, and what helps."""


def explain_absence(
    view: ClusterView, name: str, condition: Condition, now_ms: int, *, can_act: bool = True
) -> Explanation | None:
    """Why a node is suspect, down, paused or cut off; None if it is up or unknown. `can_act`:
    whether the reader can do something about it here."""
    if condition in (Condition.UP, Condition.UNKNOWN):
        return None
    sentences = (
        *_who_misses_it(view, name, now_ms),
        *_causes(view, name, can_act),
        _rule(view, name),
    )
    return Explanation(f"Why is {name} {condition.value}, and since when?", sentences)


def _who_misses_it(view: ClusterView, name: str, now_ms: int) -> Iterator[str]:
    told = _last_absence(view, name)
    beliefs = beliefs_about(view, name)
    doubters = [viewer for viewer, one in beliefs.items() if one.state in ("suspect", "down")]
    if told and doubters:
        reason, since_ms = reason_in(told), told[0].at_ms
        yield (
            f"{listed_names(doubters)} {'misses' if len(doubters) == 1 else 'miss'} it since "
            f"{clock_time(since_ms)[:8]}, {_ago(now_ms - since_ms)}{reason and f': {reason}'}."
        )
    elif doubters:
        yield f"{listed_names(doubters)} had missed it before this dashboard was opened."
    elif beliefs:
        yield "The other nodes have not noticed yet."
    if beliefs:
        age_ms = min(one.age_ms for one in beliefs.values())
        heard = clock_time(now_ms - age_ms)[:8]
        yield f"The newest heartbeat of it that they know is from {heard}, {_ago(age_ms)}."


def _last_absence(view: ClusterView, name: str) -> list[NodeEvent]:
    """The events that tell it; [] if the last that was told is that the node is back."""
    about = [event for event in view.events if member_of(event) == name]
    runs = incidents(about)
    return next((run for run in reversed(runs) if run[0].kind in ABSENCE), [])


def _causes(view: ClusterView, name: str, can_act: bool) -> Iterator[str]:
    node = view.nodes[name]
    if node.process in _CAUSES:
        cause, remedy = _CAUSES[node.process]
        yield cause + remedy * can_act
    for fault in view.faults.values():
        others = {one for link in fault.links if name in link for one in link} - {name}
        if fault.cuts and others:
            cause = f"Fault {fault.id} cuts links between it and {listed_names(others)}."
            yield cause + f" :heal {fault.id} lifts it." * can_act


def _rule(view: ClusterView, name: str) -> str:
    """What has to happen before others take its place."""
    down = [row for row in view.beliefs.values() if name in row and row[name].state == "down"]
    if down:
        return (
            "Two nodes agree that no heartbeat of it arrives by any path, so it is down: stand-ins "
            "take its place, and keep hints for it."
        )
    return (
        "Here it is suspect when most nodes that answer miss it. It is down when two have had no "
        "heartbeat of it, by any path, for the whole window (timing.suspect_after_ms)."
    )


def _ago(duration_ms: int) -> str:
    return f"{format_duration(max(1000, duration_ms // 1000 * 1000) / 1000)} ago"


# ---------------------------------------------------------------- other versions


def other_versions(view: ClusterView) -> dict[str, str]:
    """The nodes that run another version, and which."""
    return {name: node.version for name, node in view.nodes.items() if node.version}


def explain_versions(view: ClusterView) -> Explanation | None:
    """None if all nodes run this version, as far as is known."""
    others = other_versions(view)
    if not others:
        return None
    return Explanation(
        "Why do nodes show a version?",
        (
            f"{still_run(others)}, and this is {VERSION}: a node keeps the version that started "
            "it, also over an upgrade.",
            "kvctl restart --all --rolling starts all with this one, one after the other.",
        ),
    )


# ---------------------------------------------------------------- N, R and W


_LEVELS = {
    "local": "The level is local: a write and a read wait for a majority of the owners in one data "
    "center, whatever R and W are. A read sees what was written in its own center.",
    "each": "The level is each: a write waits for a majority in every data center, a read for one "
    "in its own, whatever R and W are. A read sees every such write.",
}


def explain_quorum(quorum: QuorumConfig) -> Explanation:
    """Whether a read meets the write before it, and why."""
    n, r, w = quorum.n, quorum.r, quorum.w
    told = [
        f"Every key lies on N={n} nodes. A write waits until W={w} of them have it, a read for the "
        f"answers of R={r}.",
        *(one.text for one in explain(quorum).guarantees[:2]),
    ]
    if isinstance(quorum, CenterQuorum) and quorum.level in _LEVELS:
        told = [_LEVELS[quorum.level], "kvctl config explain tells more."]
    return Explanation(f"What do N={n}, R={r} and W={w} mean together?", tuple(told))


# ---------------------------------------------------------------- clocks


VERSIONS_MAX = 3
"""Versions that are spoken of one by one."""
KEY_WIDTH = 24


def explain_siblings(conflict: KeyConflict) -> Explanation:
    """What each version has seen, and why none is newer."""
    return Explanation("What do the numbers of a clock say?", tuple(_siblings(conflict)))


def _siblings(conflict: KeyConflict) -> Iterator[str]:
    key, (node, count) = cut_middle(steady(conflict.key), KEY_WIDTH), conflict.versions[0].dot
    yield (
        "A clock counts, for each node, the writes of one key that came through it. "
        f"{node}:{count} is write number {count} of {key} that {node} took."
    )
    past = {one: seen for one, seen in common_past(conflict).items() if seen}
    if past:
        counts = " ".join(f"{one}:{past[one]}" for one in sorted(past, key=natural_order))
        yield f"All versions have seen the writes up to {counts}: that is their common past."
    dots = [f"{node}:{count}" for node, count in (one.dot for one in conflict.versions)]
    for at, dot in enumerate(dots[:VERSIONS_MAX]):
        others = [*dots[:at], *dots[at + 1 :]][:VERSIONS_MAX]
        yield f"Who wrote {dot} had not seen {' or '.join(others)}."
    yield (
        "One clock is newer than another if no number in it is lower. Here each has a write that "
        "the others lack, so none is newer, and all versions are kept."
    )


# ---------------------------------------------------------------- comparisons


KEYS_NAMED_MAX = 3
_PARTS = (
    "Both nodes keep a hash of each key and its clock, one of all keys in a leaf, one of all "
    "leaves in a partition, and so on up to the root. They compare the roots, and then only what "
    "is below hashes that differ."
)


def explain_comparison(
    pair: Pair, ring: PartitionMap, seen: LevelSeen | None, repair: NodeEvent | None
) -> Explanation:
    """`seen`: the level that is shown, if it is known. `repair`: the event of the keys that were
    merged last, if any were."""
    return Explanation(
        f"How do {pair[0]} and {pair[1]} find a key that differs?",
        (_PARTS, *_merged(pair, ring, repair), *_shown(seen)),
    )


def path_to(pair: Pair, key: bytes, ring: PartitionMap) -> list[str]:
    """The hashes on the way to a key, from the root down."""
    leaf = ring.partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key)
    return TreePosition(pair, Level.KEYS, leaf).path


def _shown(seen: LevelSeen | None) -> Iterator[str]:
    if seen is None or seen.problem:
        return
    if seen.place.level is Level.ROOT and not seen.differing:
        yield "Now their roots are equal, so all keys below are: one small question told that."
    leaf = seen.leaf or seen
    for key in [one for one in leaf.keys if not one.is_equal][:KEYS_NAMED_MAX]:
        first, second = ("is missing" if one is None else f"has {one}" for one in key.clocks)
        one, other = leaf.place.pair
        yield (
            f"{', '.join(leaf.place.path)} differ, and in that leaf {key.key}: at {one} it "
            f"{first}, at {other} it {second}."
        )


def _merged(pair: Pair, ring: PartitionMap, repair: NodeEvent | None) -> Iterator[str]:
    if repair is None:
        return
    keys = repair.fields.get("keys")
    names = [one for one in keys if isinstance(one, str)] if isinstance(keys, list) else []
    at = clock_time(repair.at_ms)[:8]
    for name in names[:KEYS_NAMED_MAX]:
        way = ", ".join(path_to(pair, name.encode(), ring))
        yield f"{name} was found at {at} in this way: {way} differed; then it was merged."
    more = int(repair.fields.get("count", len(names))) - len(names[:KEYS_NAMED_MAX])
    if more > 0:
        yield f"{counted(more, 'more key was', 'more keys were')} merged then."
