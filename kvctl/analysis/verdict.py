"""A sentence about what is wrong with a cluster, and which requests it affects."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Literal, NamedTuple

from kvctl.analysis.availability import Ranges, describe_availability, predicted_keys
from kvctl.analysis.cluster_view.snapshot import ClusterView, Condition
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize

NAMES_MAX = 3
ROUTINE_STATES = ("rebuilding", "joining", "leaving")
"""The states of a responding node that end by themselves."""


class Verdict(NamedTuple):
    """The severity of a cluster's problems, and a sentence in ever shorter versions."""

    severity: Literal["ok", "notice", "failure"]
    texts: list[str]


def verdict(
    view: ClusterView, conditions: Mapping[str, Condition], sides: Mapping[str, Ranges]
) -> Verdict:
    """Name the problems, worst first. `sides` is as for `describe_availability`."""
    noun = "ranges" if view.is_last_write_wins else predicted_keys(view.linearizable)
    warnings = _group({name: _warning(view, name) for name in ("", *view.nodes)})
    states = _group({name: _state(view, name, conditions[name]) for name in view.nodes})
    routine = {state: states.pop(state) for state in ROUTINE_STATES if state in states}
    keyspaces = [name for name in view.unavailable_keyspaces if name != view.keyspace]
    failures = [
        *_sentences({"unavailable": keyspaces} if keyspaces else {}, "keyspaces"),
        *(["network partition"] if len(sides) > 1 else []),
        *_sentences(states),
        *(f"{format_names(names)}: {text}".removeprefix(": ") for text, names in warnings.items()),
    ]
    faults = len(view.faults) * (len(sides) == 1)
    causes = [*failures, *_sentences(routine), *[pluralize(faults, "active fault")][:faults]]
    losses = describe_availability(sides, noun)
    if not causes and not losses:
        count = len(view.nodes)
        return Verdict("ok", [f"all {count} nodes are up" if count > 1 else "the node is up"])
    may_fail = warnings or keyspaces or "corrupt" in states  # despite these ranges' quorums
    effects = losses or ["" if may_fail else f"all {noun} are available"]
    first = causes[0] + f" (+{len(causes) - 1} more)" * (len(causes) > 1) if causes else ""
    pairs = [(", ".join(causes), effect) for effect in effects[:3]]
    pairs += [(first.replace("network ", ""), effect) for effect in effects[2:] or effects]
    texts = ["; ".join(filter(None, pair)) for pair in pairs]
    return Verdict("failure" if failures or losses else "notice", texts)


def _state(view: ClusterView, name: str, condition: Condition) -> str:
    """Return the adjective for a node that is not simply up, or ""."""
    node = view.nodes[name]
    if condition in (Condition.UP, Condition.CUT):
        return "" if node.snapshot.state == "ok" else node.snapshot.state
    is_silent = condition is Condition.SUSPECT and not node.answers
    return "not responding" if is_silent else condition.value


def _warning(view: ClusterView, name: str) -> str:
    """Return the first clause of a warning, unless the node's state already sums it up."""
    if name and (not view.nodes[name].answers or view.nodes[name].snapshot.state != "ok"):
        return ""
    texts = (warning.text for warning in view.warnings.get(name, ()) if not warning.is_minor)
    return next(texts, "").partition("; ")[0]


def _group(texts: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the nodes that have each nonempty text."""
    return {
        text: [name for name in texts if texts[name] == text] for text in texts.values() if text
    }


def _sentences(states: Mapping[str, list[str]], noun: str = "nodes") -> Iterator[str]:
    for state, names in states.items():
        subject = format_names(names) if len(names) <= NAMES_MAX else f"{len(names)} {noun}"
        yield f"{subject} {'is' if len(names) == 1 else 'are'} {state}"
