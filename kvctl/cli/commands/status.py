"""`kvctl status`: the health check, based on processes and responses rather than gossip."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable
from typing import Annotated

from msgspec import UNSET
from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import connected_groups
from kvctl.analysis.cluster_view.unreachable_links import (
    describe_unreachable_links,
    find_unreachable_links,
)
from kvctl.analysis.health.quorum_health import QuorumHealth, check_quorums, is_impaired
from kvctl.analysis.health.quorum_summary import describe_sizes
from kvctl.cli.context import Invocation
from kvctl.cli.options import Keyspace, check_mutually_exclusive
from kvctl.cli.registration import command
from kvctl.cli.render.faults import active_faults_note
from kvctl.cli.render.prefixes import linearizable_note
from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.capabilities import Capability
from kvctl.engine.lateness import describe_lateness, lateness_of
from kvctl.engine.reports import (
    JOINING,
    LEAVING,
    UP,
    ClusterStatus,
    NodeStatus,
    describe_unavailable,
    snapshots_of,
)
from kvctl.engine.status_warnings import merge_blocked, status_warnings
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.schemas.cluster import AvailabilityDocument, StatusDocument
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.node_names import describe_state, summarize_list
from kvctl.text.slow_motion import HOW_TO_END, SLOW_MOTION_NOTE
from kvctl_node.errors import StoreError, UnavailableError

STATUS_TIMEOUT_S = 1.0
WATCH_INTERVAL_S = 1.0
_OPTIONAL_COLUMNS = ("ZONE", "CAP", "ENDPOINT", "PID", "SHARE", "CONFL", "HINTS", "DC")


@command("status", needs=Capability.STATUS)
def status(
    run: Invocation,
    *,
    watch: Annotated[bool, "Refresh every second until you press Ctrl-C."] = False,
    check: Annotated[
        bool, "Exit with code 1 if a node is not up or the membership is split."
    ] = False,
    check_quorum: Annotated[
        bool, "Exit with code 1 unless reads and writes of every key can reach their quorums."
    ] = False,
    keyspace: Keyspace = None,
) -> ExitCode:
    """Show the state and health of each node.

    A node's state is one of up, unresponsive (running but not responding), paused, stopped, dead,
    joining or leaving. KEYS counts the keys that a node stores as a primary replica or fallback
    node. A narrow terminal omits minor columns, which `-o plain` always has.

    Injected faults, full disks, late nodes and failed links are reported below the table, but the
    affected nodes still count as up. A network partition alone therefore passes --check, which
    fails on a split membership: nodes that disagree about who belongs to the cluster.

    If anything is wrong, the last lines predict which keys clients can read and write. That is only
    an upper bound while anything is slow or lossy. --check-quorum turns the prediction into the
    exit code, so it tolerates the loss of nodes that no quorum needs. On Cassandra, a warning names
    each keyspace that has no quorum for some of its keys.

    Examples:
      kvctl status                                    one row per node
      kvctl status --check && deploy                  deploy if all nodes are up
      kvctl status --check-quorum                     a supervisor's health check
      kvctl status -o json | jq -r '.nodes[].state'   node states for a script
    """
    check_mutually_exclusive(watch=watch, check=check)
    check_mutually_exclusive(watch=watch, check_quorum=check_quorum)
    run.out.ignore_broken_pipe = check or check_quorum  # The exit code is the result.
    run.engine.inspect_keyspace(keyspace)
    while True:
        status = _poll(run)
        health = _check_quorums(run, status, is_check=check_quorum)
        if watch:
            run.out.clear_screen()
        _show(run, status, health, is_default_keyspace=keyspace is None)
        _show_availability(run, health, is_check=check_quorum)
        if not watch:
            lacks_quorum = check_quorum and bool(health.problems or status.unavailable)
            is_unhealthy = check and not status.healthy
            if is_unhealthy and not run.out.is_json:
                run.out.note(f"--check failed: {_describe_unhealthy(status)}")
            return ExitCode.NO if lacks_quorum or is_unhealthy else ExitCode.DONE
        time.sleep(WATCH_INTERVAL_S)


def _poll(run: Invocation) -> ClusterStatus:
    status = run.engine.status(timeout_s=_timeout_s(run))
    timeout_ms = run.engine.config.timing.replica_timeout_ms
    links = find_unreachable_links(snapshots_of(status), timeout_ms)
    return replace(status, unreachable_links=links or UNSET)


def _describe_unhealthy(status: ClusterStatus) -> str:
    """Return why `--check` fails."""
    by_state: defaultdict[str, list[str]] = defaultdict(list)
    for node in status.nodes:
        is_blocked = node.snapshot and node.snapshot.blocked
        by_state["blocked by a force-removal" if is_blocked else node.state].append(node.id)
    reasons = [describe_state(names, state) for state, names in by_state.items() if state != UP]
    if status.split:
        reasons.append("the membership is split")
    return "; ".join(reasons)


def _show_availability(run: Invocation, health: QuorumHealth, *, is_check: bool) -> None:
    if run.out.is_json and health.shares is not None:
        return  # The document has it all.
    for problem in health.problems:
        (run.out.warn if is_check else run.out.note)(problem)
    if health.summary:
        run.out.note(health.summary)


def _check_quorums(run: Invocation, status: ClusterStatus, *, is_check: bool) -> QuorumHealth:
    """Return what clients can do. The result is empty if there is nothing to report.

    Only `is_check` makes this examine a healthy cluster, or report that the ring is unavailable.
    """
    if not (is_check or is_impaired(status)):
        return QuorumHealth()
    # Cassandra reports the keyspaces that lack a quorum, and `_show_notes` prints them.
    has_own_report = status.unavailable is not UNSET
    if not any(node.state in (UP, JOINING, LEAVING) for node in status.nodes):
        return QuorumHealth(
            ("no quorum: no node is responding",), None if has_own_report else (0.0, 0.0)
        )
    if has_own_report:
        return QuorumHealth()
    try:
        ring = run.engine.ring(timeout_s=run.request_timeout_s if is_check else _timeout_s(run))
    except (ClusterUnreachableError, UnavailableError) as error:
        return QuorumHealth((f"cannot fetch the ring: {error.message}",) if is_check else ())
    except StoreError:
        if is_check:
            raise
        return QuorumHealth()  # An optional remark must not cost the user the table.
    assert isinstance(ring, PartitionedRing)
    health = check_quorums(status, run.engine.config, ring.active)
    return health if health.problems or is_impaired(status) else QuorumHealth()


def _timeout_s(run: Invocation) -> float:
    return run.options.timeout or STATUS_TIMEOUT_S


def _show(
    run: Invocation, status: ClusterStatus, health: QuorumHealth, *, is_default_keyspace: bool
) -> None:
    config, is_table = run.engine.config, run.out.format is OutputFormat.TABLE
    # On Cassandra, another keyspace or an altered one has its own replication factors.
    has_level = bool(config.replicas) and is_default_keyspace and status.quorum.n == config.quorum.n
    sizes = describe_sizes(status.quorum)
    if has_level:
        sizes = describe_sizes(status.quorum, config.level, config.replicas.values())
    subject = f"{status.cluster}, keyspace {status.keyspace}" if status.keyspace else status.cluster
    title = f"{subject}: {sizes} {status.quorum.mode}"
    if config.allow_stale:
        title += ", allow_stale"
    if status.epoch is not None:
        title += f", epoch {status.epoch}"
    columns: Columns = {
        "NODE": "id",
        **({"DC": "dc"} if any(node.dc for node in status.nodes) else {}),
        "STATE": _format_state if is_table else "state",
        ">PID": "pid",
        "ENDPOINT": lambda node: (
            node.endpoint.removeprefix("tcp://") if is_table else node.endpoint
        ),
        "ZONE": lambda node: node.zone or "-",
        ">CAP": lambda node: f"{node.capacity:g}",
        ">SHARE": lambda node: f"{node.share:.1%}",
        ">KEYS": "keys",
        ">HINTS": "hints",
        ">CONFL": "conflicts",
        # Reasons are too long for a terminal column, so they are printed below the table.
        **({} if is_table else {"REASON": "reason"}),
    }
    document = StatusDocument.from_report(status)
    if has_level:
        document = replace(document, level=config.level)
    if health.shares is not None:
        availability = AvailabilityDocument(*health.shares, health.problems, health.caveats)
        document = replace(document, availability=availability)
    # A probe would wait for the nodes that do not respond, and those are reported anyway.
    should_probe = status.healthy and Capability.GATEWAY in run.engine.capabilities
    failing = failing_gateways(run.builtin().directory) if should_probe else {}
    if failing:
        document = replace(document, failing=tuple(kind.sidecar for kind in failing))
    table = Table.from_items(status.nodes, columns, title)
    run.out.result(document, replace(table, optional=_OPTIONAL_COLUMNS))
    _show_notes(run, status, failing.values())


def _format_state(node: NodeStatus) -> str:
    return f"{node.state} ({node.pace})" if node.pace else node.state


def _show_notes(run: Invocation, status: ClusterStatus, failing: Iterable[str]) -> None:
    """Print the notes below the table. `failing` describes the broken gateways."""
    if status.linearizable:
        run.out.note_if_table(linearizable_note(status.linearizable))
    for warning in merge_blocked(status, status_warnings(status, failing)):
        if warning.node or warning.is_minor:
            run.out.note_if_table(str(warning))
        else:
            run.out.note(str(warning))
    lateness = lateness_of(status, run.engine.config.timing.replica_timeout_ms)
    for text in describe_lateness(lateness, len(status.nodes)):
        run.out.note(text)
    snapshots = snapshots_of(status)
    if status.unreachable_links and not run.out.is_json:
        is_partitioned = len(connected_groups(snapshots, frozenset(status.unreachable_links))) > 1
        text = summarize_list(describe_unreachable_links(status.unreachable_links), "; ")
        run.out.note(f"network partition: {text}" if is_partitioned else text)
    if holders := [name for name, snapshot in snapshots.items() if snapshot.hints_held]:
        remedy = REMEDIES[HintState.HELD]
        run.out.note(f"hint delivery is paused on {summarize_list(holders)}; {remedy}")
    if status.slow_motion:
        run.out.warn(SLOW_MOTION_NOTE, hint=HOW_TO_END)
    if status.in_force:
        run.out.note(active_faults_note(status.in_force))
    if any(node.state == UP for node in status.nodes):  # Otherwise, the table says it all.
        for outage in status.unavailable or ():
            run.out.warn(describe_unavailable(outage))
