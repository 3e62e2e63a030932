"""A sentence about what is wrong with a cluster, and which requests it affects."""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import Literal, NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.engine.problems import Severity, with_subject
from kvctl.health.availability import Ranges, describe_availability, predicted_keys
from kvctl.health.caveats import fault_caveats
from kvctl.health.links import describe_unreachable_links
from kvctl.health.node_states import Condition
from kvctl.text.durations import format_duration
from kvctl.text.node_names import describe_state, format_names
from kvctl.text.plural import pluralize

ROUTINE_STATES = ("rebuilding", "joining", "leaving")
"""The states of a responding node that end without the user's intervention."""
_CLUSTER = ""
"""The name under which a view lists the problems that concern no particular node."""
_PARTITION = "network partition"


class Verdict(NamedTuple):
    """The severity of a cluster's problems, and versions of a sentence on them, longest first."""

    severity: Literal["ok", "notice", "failure"]
    texts: list[str]


def verdict(view: ClusterView, sides: Mapping[str, Ranges]) -> Verdict:
    """Name the problems, worst first. `sides` is as for `describe_availability`."""
    noun = "ranges" if view.is_last_write_wins else predicted_keys(view.linearizable)
    warnings = _group({name: _warning(view, name) for name in (_CLUSTER, *view.nodes)})
    states = _group({name: _state(view, name) for name in view.nodes})
    routine_states = {state: states[state] for state in ROUTINE_STATES if state in states}
    failed_states = {state: names for state, names in states.items() if state not in ROUTINE_STATES}
    keyspaces = [name for name in view.unavailable_keyspaces if name != view.keyspace]

    failures = []
    if keyspaces:
        failures.append(describe_state(keyspaces, "unavailable", noun="keyspaces"))
    if len(sides) > 1:
        failures.append(_PARTITION)
    failures += [describe_state(names, state) for state, names in failed_states.items()]
    failures += [with_subject(format_names(names), text) for text, names in warnings.items()]

    notices = _describe_lateness(view, except_for={*chain(*failed_states.values())})
    notices += [describe_state(names, state) for state, names in routine_states.items()]
    faults = list(fault_caveats(view.faults.values()))
    if len(sides) == 1:  # Otherwise, the partition accounts for the cuts.
        notices += describe_unreachable_links(view.assessment.links.unreachable)
        if unnamed := len(view.faults) - len(faults):
            faults.append(pluralize(unnamed, "other fault" if faults else "active fault"))

    caveats = view.assessment.caveats
    problems = failures + notices or ([] if faults else list(caveats))
    is_exact = not (caveats or _relies_on_suspect(view))
    losses = describe_availability(sides, noun, is_exact=is_exact)
    if not (problems or faults or losses):
        count = len(view.nodes)
        return Verdict("ok", [f"all {count} nodes are up" if count > 1 else "the node is up"])
    if losses:
        effects = losses
    elif warnings or keyspaces or "corrupt" in failed_states:
        effects = [""]  # Requests may fail even though every range has its quorums.
    elif not is_exact:
        effects = ["requests may fail"]
    else:
        effects = [f"all {noun} are available"]
    versions = _versions(problems, faults, effects)
    return Verdict("failure" if failures or losses else "notice", versions)


def _relies_on_suspect(view: ClusterView) -> bool:
    """Return True if the prediction has a node reach a suspect that it has lost contact with.

    Peers notice a crash at once, but the node's last response stands until its next poll times out.
    """
    conditions, reach = view.assessment.conditions, view.assessment.impairments.reach
    return any(
        conditions.get(name) is Condition.SUSPECT and name in reach[peer] and report.state != "up"
        for peer in reach
        for name, report in view.liveness[peer].items()
    )


def _describe_lateness(view: ClusterView, except_for: Collection[str]) -> list[str]:
    """Return a clause each about the late nodes and the late links, if any."""
    lateness, clauses = view.assessment.lateness, []
    if names := [name for name in lateness.nodes if name not in except_for]:
        longest_ms = max(lateness.nodes[name].round_trip_ms for name in names)
        clauses.append(describe_state(names, f"late ({_format_roughly(longest_ms)})"))
    if links := lateness.links:
        subject = f"{len(links)} links are" if len(links) > 1 else f"{'<>'.join(min(links))} is"
        clauses.append(f"{subject} late ({_format_roughly(max(links.values()))})")
    return clauses


def _format_roughly(duration_ms: int) -> str:
    """Keep two significant digits, so that the sentence does not change with every poll."""
    return format_duration(float(f"{duration_ms / 1000:.2g}"))


def _versions(problems: Sequence[str], faults: Sequence[str], effects: Sequence[str]) -> list[str]:
    """Return versions of one sentence, longest first. `effects` must be in the same order.

    The first sentences list every cause. The others name only the worst problem, and count the
    rest. They do not count the `faults`, which are usually the reason for those problems.
    """
    all_causes, worst_cause = ", ".join((*problems, *faults)), _summarize_causes(problems or faults)
    long_effects = effects[:3]
    short_effects = effects[2:] if len(effects) > 2 else effects
    with_all_causes = ["; ".join(filter(None, (all_causes, effect))) for effect in long_effects]
    with_worst_cause = ["; ".join(filter(None, (worst_cause, effect))) for effect in short_effects]
    return with_all_causes + with_worst_cause


def _summarize_causes(causes: Sequence[str]) -> str:
    """Name the first cause briefly and count the others, as in `partition (+2 more)`."""
    if not causes:
        return ""
    first = "partition" if causes[0] == _PARTITION else causes[0]
    return f"{first} (+{len(causes) - 1} more)" if len(causes) > 1 else first


def _state(view: ClusterView, name: str) -> str:
    """Return the adjective for a node that is not simply up, or ""."""
    node, assessment = view.nodes[name], view.assessment
    condition = assessment.conditions[name]
    if condition in (Condition.UP, Condition.CUT):
        return "" if node.snapshot.state == "ok" else node.snapshot.state
    if name in assessment.lateness.nodes:
        return ""  # A late node misses some polls and probes, and is described as late throughout.
    return "not responding" if name in assessment.missed_poll else condition.value


def _warning(view: ClusterView, name: str) -> str:
    """Return the summary of the most important problem of a node or the cluster, or "".

    Data loss is always returned. Other problems are skipped if they are minor, or if the node's
    state, which the verdict also names, already describes them.
    """
    problems = view.warnings.get(name, ())
    for problem in problems:
        if problem.severity is Severity.DATA_LOSS:
            return f"{problem.summary} (see :doctor)"
    if name != _CLUSTER:
        node = view.nodes[name]
        if not node.answers or node.snapshot.state != "ok":
            return ""
    serious = (problem for problem in problems if problem.severity is not Severity.MINOR)
    return next((problem.summary for problem in serious), "")


def _group(texts: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the nodes that have each nonempty text."""
    groups: dict[str, list[str]] = {}
    for name, text in texts.items():
        if text:
            groups.setdefault(text, []).append(name)
    return groups
