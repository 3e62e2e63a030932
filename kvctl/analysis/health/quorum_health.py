"""What clients can do, for `kvctl status` and its `--check-quorum`.

Test requests would cover only their own token ranges, and would leave data behind. The check
instead applies `request_model` to the state that the nodes report, as the dashboard's header does.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from msgspec import structs

from kvctl.analysis.cluster_view.connectivity import connected_groups
from kvctl.analysis.cluster_view.multi_dc_quorum import with_data_centers
from kvctl.analysis.cluster_view.unreachable_links import find_severed_links
from kvctl.analysis.health.availability import (
    cluster_outlook,
    describe_availability,
    format_share,
    predicted_keys,
    ring_availability,
)
from kvctl.analysis.health.caveats import find_caveats, with_reasons
from kvctl.analysis.health.impairments import CLIENT_TIMEOUT_MS, Impairments, unusable_links
from kvctl.analysis.health.request_model import RequestModel
from kvctl.engine.lateness import lateness_of
from kvctl.engine.reports import UNRESPONSIVE, ClusterStatus, snapshots_of
from kvctl.text.durations import format_duration
from kvctl.text.node_names import format_names, summarize_list
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.link_fault import CLIENT, Link
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.topology.active_ring import ActiveRing


class QuorumHealth(NamedTuple):
    """The result of the check."""

    problems: tuple[str, ...] = ()
    """A sentence for each reason why the check fails."""
    shares: tuple[float, float] | None = None
    """The shares of the token ranges with a read quorum and with a write quorum, if known."""
    summary: str = ""
    """A sentence on the keys that clients can use, or "" if that is not known."""
    caveats: tuple[str, ...] = ()
    """The reasons why the shares are only upper bounds."""


def is_impaired(status: ClusterStatus) -> bool:
    """Return whether the status shows anything that could make requests fail."""
    return (
        not status.healthy
        or bool(status.in_force or status.late_links or status.unreachable_links)
        or any(node.pace for node in status.nodes)
        or any(
            node.state != "ok" or node.clock_disputed or not node.accepts_writes
            for node in snapshots_of(status).values()
        )
    )


def status_model(
    status: ClusterStatus, config: ClusterConfig, ring: ActiveRing, cut: Iterable[Link]
) -> RequestModel:
    """Return the model of the plain keys, with the links in `cut` broken."""
    impairments = Impairments.from_reports(
        snapshots_of(status),
        status.in_force,
        frozenset(cut),
        config.timing.replica_timeout_ms,
        _missed_polls(status),
    )
    quorum = with_data_centers(status.quorum, config.centers, config.level)
    return RequestModel(
        ring.map,
        quorum,
        impairments,
        transitional=ring.transitional,
        allow_stale=config.allow_stale,
    )


def status_caveats(status: ClusterStatus, config: ClusterConfig) -> tuple[str, ...]:
    lateness = lateness_of(status, config.timing.replica_timeout_ms)
    return find_caveats(status.in_force, lateness, snapshots_of(status), _missed_polls(status))


def check_quorums(status: ClusterStatus, config: ClusterConfig, ring: ActiveRing) -> QuorumHealth:
    """Predict which requests can succeed, and describe each kind that cannot.

    With caveats, links may fail and recover all the time, so only the severed ones lower the
    shares, which must remain upper bounds. If those links cost no quorum, the problems are those of
    this moment.
    """
    snapshots = snapshots_of(status)
    model = status_model(status, config, ring, unusable_links(snapshots, config.names))
    missing, risks = _missing_quorums(model, config), _corruption_risks(status, model, config)
    if caveats := status_caveats(status, config):
        severed = find_severed_links(snapshots, config.timing.replica_timeout_ms)
        model = status_model(status, config, ring, severed)
        missing = _missing_quorums(model, config) or missing
    problems = missing + risks
    if "" in config.linearizable:
        model = model.for_linearizable_keys()
    summary = _describe_losses(model, predicted_keys(config.linearizable), is_exact=not caveats)
    if caveats:
        bound = f"{summary}; more requests may fail" if summary else "requests may fail"
        summary = with_reasons(bound, caveats)
    elif not (summary or problems or status.split):
        summary = "all keys are available"
    outlook = cluster_outlook(model)
    readable, writable = (
        1 - lost / outlook.partitions for lost in (outlook.no_read, outlook.no_write)
    )
    return QuorumHealth(tuple(problems), (readable, writable), summary, caveats)


def _missed_polls(status: ClusterStatus) -> dict[str, NodeSnapshot]:
    """Return the best-case snapshot for each running node that did not respond."""
    silent = (node.id for node in status.nodes if node.state == UNRESPONSIVE)
    return dict.fromkeys(silent, NodeSnapshot(commit_ms=0))


def _missing_quorums(model: RequestModel, config: ClusterConfig) -> list[str]:
    """Return a sentence for each missing kind of quorum, and for client links that hide others."""
    state = model.impairments
    faults = tuple(structs.replace(fault, links=fault.node_links) for fault in state.faults)
    failing = _count_failing_ranges(
        model._replace(impairments=replace(state, faults=faults)), config
    )
    problems = [
        f"no {needed} in {format_share(count, model.ring.partitions)} of the token ranges"
        for needed, count in failing.items()
        if count
    ]
    if _count_failing_ranges(model, config) != failing:
        problems += _describe_client_links(state)
    return problems


def _describe_client_links(state: Impairments) -> list[str]:
    """Return a sentence about the client links that are cut, and one about those that are slow."""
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
    return sentences


def _corruption_risks(
    status: ClusterStatus, model: RequestModel, config: ClusterConfig
) -> list[str]:
    """Return a sentence if corrupt SSTables may have cost some keys their read quorum."""
    corrupt = [name for name, node in snapshots_of(status).items() if node.storage.corrupt_sstables]
    if not corrupt:
        return []
    # A node does not know which keys a corrupt SSTable held, so they could be in any range.
    unproven = dict(model.impairments.rebuilding)
    unproven |= dict.fromkeys(corrupt, frozenset(range(model.ring.partitions)))
    worst = replace(model.impairments, rebuilding=tuple(unproven.items()))
    failing = _count_failing_ranges(model, config)
    if _count_failing_ranges(model._replace(impairments=worst), config) == failing:
        return []
    return [f"some keys may have no read quorum: corrupt SSTables on {summarize_list(corrupt)}"]


def _count_failing_ranges(model: RequestModel, config: ClusterConfig) -> dict[str, int]:
    """Return the number of token ranges that lack each kind of quorum."""
    failing = {}
    if "" not in config.linearizable:
        outlook = cluster_outlook(model)
        failing = {"read quorum": outlook.no_read, "write quorum": outlook.no_write}
    if config.linearizable:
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
