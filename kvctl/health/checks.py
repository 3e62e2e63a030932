"""The results of `kvctl status --check` and `--check-quorum`, and what clients can still do.

Test requests would cover only their own token ranges, and would leave data behind, so a probe only
tests whether a client can reach each node, and the quorums are predicted. The checks ignore
whatever a busy but healthy cluster also shows: lateness short of the timeout, failed attempts,
backpressure, and a link that fails for a moment.
"""

import math
from collections import defaultdict
from dataclasses import replace
from typing import NamedTuple

from msgspec import structs

from kvctl.engine.problems import ProblemKind, Severity, with_subject
from kvctl.engine.reports import UP
from kvctl.health.assessment import Assessment
from kvctl.health.availability import (
    cluster_outlook,
    describe_availability,
    format_share,
    predicted_keys,
    ring_availability,
)
from kvctl.health.caveats import with_reasons
from kvctl.health.impairments import CLIENT_TIMEOUT_MS, Impairments
from kvctl.health.lateness import describe_lateness
from kvctl.health.links import connected_groups, summarize_links, unusable_links
from kvctl.health.request_model import RequestModel
from kvctl.text.durations import format_duration
from kvctl.text.node_names import describe_state, format_names, summarize_list
from kvctl_node.protocol.link_fault import CLIENT

CHECK_TIMEOUT_S = 3.0
"""How long a check waits for a node, so that one that is just busy does not fail it."""
CLIENT_PROBE_TIMEOUT_S = CLIENT_TIMEOUT_MS / 1000
"""How long a check waits for the response to a probe, which is as long as a client would wait."""


class QuorumHealth(NamedTuple):
    """The result of `--check-quorum`."""

    problems: tuple[str, ...] = ()
    """A sentence for each reason why the check fails."""
    shares: tuple[float, float] | None = None
    """The shares of the token ranges with a read quorum and with a write quorum, if known."""
    summary: str = ""
    """A sentence on the keys that clients can use, or "" if that is not known."""


def find_problems(assessment: Assessment) -> list[str]:
    """Return a clause for each reason why `--check` fails, other than a missing quorum."""
    evidence, problems = assessment.evidence, _describe_failures(assessment)
    if assessment.links.lasting:
        problems.append(summarize_links(evidence.snapshots, assessment.links.lasting))
    return problems + _describe_client_links(assessment.impairments)


def nodes_to_probe(assessment: Assessment) -> frozenset[str]:
    """Return the responding nodes that nothing is known to keep from serving clients."""
    return assessment.impairments.open_to_clients.intersection(assessment.evidence.snapshots)


def find_symptoms(assessment: Assessment) -> list[str]:
    """Return a clause for each failed or late node or link, as possible causes of an error."""
    evidence, links = assessment.evidence, assessment.links.unreachable
    return [
        *_describe_failures(assessment),
        *([summarize_links(evidence.snapshots, links)] if links else []),
        *_describe_client_links(assessment.impairments),
        *describe_lateness(assessment.lateness, len(evidence.states)),
    ]


def _describe_failures(assessment: Assessment) -> list[str]:
    """Return a clause for each group of nodes that are not up or that reject requests.

    A problem of the severity `FAILURE` gets a clause too, unless its node is in such a group.
    """
    evidence, impairments = assessment.evidence, assessment.impairments
    by_state: defaultdict[str, list[str]] = defaultdict(list)
    for name, state in evidence.states.items():
        if name in evidence.snapshots and evidence.snapshots[name].blocked:
            by_state["blocked by a force-removal"].append(name)
        elif state != UP:
            by_state[state].append(name)
        elif name in impairments.not_coordinating:
            by_state["rejecting requests"].append(name)
        elif name in impairments.read_only:
            by_state["rejecting writes"].append(name)
    grouped = {name for names in by_state.values() for name in names}
    return [
        *(describe_state(names, state) for state, names in by_state.items()),
        *(
            with_subject(problem.node, problem.summary)
            for problem in evidence.problems
            if problem.severity is Severity.FAILURE and problem.node not in grouped
        ),
    ]


def is_impaired(assessment: Assessment) -> bool:
    """Return whether anything could make requests fail. If not, the ring makes no difference."""
    evidence = assessment.evidence
    return bool(
        evidence.faults
        or assessment.caveats
        or find_problems(assessment)
        or unusable_links(evidence.snapshots, evidence.states)
        or any(node.state != "ok" or node.unproven for node in evidence.snapshots.values())
    )


def check_quorums(assessment: Assessment) -> QuorumHealth:
    """Predict which requests can succeed, and describe each kind that cannot.

    Lossy and slow links may fail and recover all the time, so only the severed ones lower the
    shares, which must remain upper bounds. If those links cost no quorum, the problems are those of
    this moment.
    """
    evidence, plain, model = assessment.evidence, assessment.plain_model, assessment.model
    if not evidence.snapshots:
        return QuorumHealth(("no quorum: no node is responding",), (0.0, 0.0))
    if evidence.layout is None or plain is None or model is None:
        return QuorumHealth()
    prefixes, state = evidence.layout.linearizable, assessment.impairments
    cut = state.cut | unusable_links(evidence.snapshots, evidence.states)
    at_this_moment = plain._replace(impairments=replace(state, cut=cut, unsettled=frozenset()))
    problems = _missing_quorums(plain, prefixes) or _missing_quorums(at_this_moment, prefixes)
    problems += _corruption_risks(assessment, at_this_moment, prefixes)
    outlook = cluster_outlook(model)
    readable, writable = (
        1 - lost / outlook.partitions for lost in (outlook.no_read, outlook.no_write)
    )
    caveats = assessment.caveats
    is_split = any(problem.kind is ProblemKind.SPLIT for problem in evidence.problems)
    summary = _describe_losses(model, predicted_keys(prefixes), is_exact=not caveats)
    if caveats and (readable or writable):
        bound = f"{summary}; more requests may fail" if summary else "requests may fail"
        summary = with_reasons(bound, caveats)
    elif not (summary or problems or is_split):
        summary = "all keys are available"
    return QuorumHealth(tuple(problems), (readable, writable), summary)


def check_client_access(assessment: Assessment) -> list[str]:
    """Return the failed client links if they leave no node to use, which needs no ring."""
    state = assessment.impairments
    return [] if state.open_to_clients else _describe_client_links(state)


def _missing_quorums(model: RequestModel, prefixes: tuple[str, ...]) -> list[str]:
    """Return a sentence for each missing kind of quorum, and for client links that hide others."""
    state = model.impairments
    faults = tuple(structs.replace(fault, links=fault.node_links) for fault in state.faults)
    between_nodes = replace(state, faults=faults, failed_probes=frozenset())
    failing = _count_failing_ranges(model._replace(impairments=between_nodes), prefixes)
    problems = [
        f"no {needed} in {format_share(count, model.ring.partitions)} of the token ranges"
        for needed, count in failing.items()
        if count
    ]
    if _count_failing_ranges(model, prefixes) != failing:
        problems += _describe_client_links(state)
    return problems


def _describe_client_links(state: Impairments) -> list[str]:
    """Return a sentence each about the client links that are cut, too slow or unresponsive."""
    round_trips_ms = {name: state.delay_ms("", CLIENT, name, CLIENT) for name in state.serving}
    sentences = []
    if cut := [name for name, ms in round_trips_ms.items() if ms == math.inf]:
        sentences.append(f"clients are cut off from {format_names(cut)}")
    if slow := {
        name: ms for name, ms in round_trips_ms.items() if CLIENT_TIMEOUT_MS <= ms < math.inf
    }:
        sentences.append(
            f"client links to {format_names(slow)} are too slow: a round trip takes at least "
            f"{format_duration(min(slow.values()) / 1000)}, and the default timeout is "
            f"{format_duration(CLIENT_TIMEOUT_MS / 1000)}"
        )
    if state.failed_probes:
        sentences.append(describe_state(state.failed_probes, "not responding to clients"))
    return sentences


def _corruption_risks(
    assessment: Assessment, model: RequestModel, prefixes: tuple[str, ...]
) -> list[str]:
    """Return a sentence if corrupt SSTables may have cost some keys their read quorum."""
    snapshots = assessment.evidence.snapshots
    corrupt = [name for name, node in snapshots.items() if node.storage.corrupt_sstables]
    if not corrupt:
        return []
    # A node does not know which keys a corrupt SSTable held, so they could be in any range.
    unproven = dict(model.impairments.rebuilding)
    unproven |= dict.fromkeys(corrupt, frozenset(range(model.ring.partitions)))
    worst = replace(model.impairments, rebuilding=tuple(unproven.items()))
    failing = _count_failing_ranges(model, prefixes)
    if _count_failing_ranges(model._replace(impairments=worst), prefixes) == failing:
        return []
    return [f"some keys may have no read quorum: corrupt SSTables on {summarize_list(corrupt)}"]


def _count_failing_ranges(model: RequestModel, prefixes: tuple[str, ...]) -> dict[str, int]:
    """Return the number of token ranges that lack each kind of quorum."""
    failing = {}
    if "" not in prefixes:
        outlook = cluster_outlook(model)
        failing = {"read quorum": outlook.no_read, "write quorum": outlook.no_write}
    if prefixes:
        outlook = cluster_outlook(model.for_linearizable_keys())
        failing["majority for linearizable keys"] = max(outlook.no_read, outlook.no_write)
    return failing


def _describe_losses(model: RequestModel, noun: str, *, is_exact: bool) -> str:
    """Return the dashboard's sentence on failing or stale requests, or "" if there are none."""
    state = model.impairments
    cuts = (link for fault in state.faults if fault.cuts for link in fault.node_links)
    groups = connected_groups(state.serving, state.cut.union(cuts))
    sides = {"": ring_availability(model)}
    if len(groups) > 1:
        sides = {format_names(group): ring_availability(model, group) for group in groups}
    return next(iter(describe_availability(sides, noun, is_exact=is_exact)), "")
