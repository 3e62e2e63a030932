"""`kvctl status`: the health check, based on processes and responses rather than gossip."""

import time
from typing import Annotated

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.cli.options import Keyspace, check_mutually_exclusive
from kvctl.cli.registration import command, validates
from kvctl.cli.render.faults import active_faults_note
from kvctl.cli.render.prefixes import linearizable_note
from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.cluster.monitoring.cluster_check import ClusterCheck, assess_cluster
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.engine.problems import ProblemKind, Severity, with_subject
from kvctl.engine.reports import UP, ClusterStatus, NodeStatus, describe_unavailable
from kvctl.errors import ExitCode
from kvctl.health.checks import CHECK_TIMEOUT_S, CLIENT_PROBE_TIMEOUT_S
from kvctl.health.lateness import describe_lateness
from kvctl.health.links import summarize_links
from kvctl.health.quorum_summary import describe_sizes
from kvctl.schemas.cluster import FailedAttemptsDocument, StatusDocument
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.durations import format_duration
from kvctl.text.node_names import summarize_list
from kvctl.text.plural import pluralize
from kvctl.text.slow_motion import HOW_TO_END, SLOW_MOTION_NOTE
from kvctl_node.protocol.request_counts import RECENT_S

STATUS_TIMEOUT_S = 1.0
WATCH_INTERVAL_S = 1.0
_OPTIONAL_COLUMNS = ("ZONE", "CAP", "ENDPOINT", "PID", "SHARE", "CONFL", "HINTS", "DC")


@command("status", needs=Engine)
def status(
    run: Invocation,
    *,
    watch: Annotated[bool, "Refresh every second until you press Ctrl-C."] = False,
    check: Annotated[
        bool, "Exit with code 1 if a node, a link, the membership or a quorum has failed."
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

    Injected faults, full disks, late nodes, failed links and recently failed attempts are reported
    below the table. If anything is wrong, the last lines predict which keys clients can read and
    write. That is only an upper bound while anything is slow or lossy. On Cassandra, a warning
    names each keyspace that has no quorum for some of its keys.

    --check fails if a node is not up, rejects writes or does not respond to a client, the
    membership is split, a link stays unreachable, or a token range lacks a quorum. --check-quorum
    fails only if clients cannot get a quorum, so it tolerates the loss of nodes that no quorum
    needs. A check that passes prints nothing on stderr.

    Examples:
      kvctl status                                    one row per node
      kvctl status --check && deploy                  deploy if all is well
      kvctl status --check-quorum                     a supervisor's health check
      kvctl status -o json | jq -r '.nodes[].state'   node states for a script
    """
    run.out.ignore_broken_pipe = check or check_quorum  # The exit code is the result.
    run.engine.inspect_keyspace(keyspace)
    is_check = check or check_quorum
    timeout_s = run.options.timeout or (CHECK_TIMEOUT_S if is_check else STATUS_TIMEOUT_S)
    probe_timeout_s = (run.options.timeout or CLIENT_PROBE_TIMEOUT_S) if is_check else None
    while True:
        result = assess_cluster(run.engine, timeout_s=timeout_s, probe_timeout_s=probe_timeout_s)
        report = result.status
        # A probe would wait for the nodes that do not respond, and those are reported anyway.
        should_probe = report.is_all_up and Capability.BUILTIN in run.engine.capabilities
        failing = failing_gateways(run.builtin().directory) if should_probe else {}
        if watch:
            run.out.clear_screen()
        sidecars = tuple(kind.sidecar for kind in failing)
        _show_table(run, report, sidecars, is_default_keyspace=keyspace is None)
        is_unhealthy = check and not report.healthy
        lacks_quorum = check_quorum and bool(result.quorums.problems or report.unavailable)
        if is_check and not (is_unhealthy or lacks_quorum):
            return ExitCode.DONE  # Cron would mail the notes.
        _show_notes(run, result._replace(status=report.with_problems(*failing.values())))
        _show_availability(run, result, is_check=check_quorum)
        if is_unhealthy and not run.out.is_json:
            run.out.note(f"--check failed: {'; '.join(report.problems)}")
        if not watch:
            return ExitCode.NO if is_check else ExitCode.DONE
        time.sleep(WATCH_INTERVAL_S)


@validates(status)
def _validate(watch: bool, check: bool, check_quorum: bool) -> None:
    check_mutually_exclusive(watch=watch, check=check)
    check_mutually_exclusive(watch=watch, check_quorum=check_quorum)


def _show_availability(run: Invocation, result: ClusterCheck, *, is_check: bool) -> None:
    if run.out.is_json:
        return  # The document has it all.
    for problem in result.quorums.problems:
        (run.out.warn if is_check else run.out.note)(problem)
    if result.quorums.summary:
        run.out.note(result.quorums.summary)


def _show_table(
    run: Invocation, status: ClusterStatus, failing: tuple[str, ...], *, is_default_keyspace: bool
) -> None:
    """Print the table or the document. `failing` names the broken gateways."""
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
    document = replace(StatusDocument.from_report(status), failing=failing)
    if has_level:
        document = replace(document, level=config.level)
    table = Table.from_items(status.nodes, columns, title)
    run.out.result(document, replace(table, optional=_OPTIONAL_COLUMNS))


def _format_state(node: NodeStatus) -> str:
    return f"{node.state} ({node.pace})" if node.pace else node.state


def _show_problems(run: Invocation, status: ClusterStatus) -> None:
    """Print a line for each node with problems, and then one for each other problem.

    Blocked nodes share a line, because their advice is long. Plain output has a column instead.
    """
    blocked: dict[str, list[str]] = {}
    for node in status.nodes:
        if any(problem.kind is ProblemKind.BLOCKED for problem in node.found()):
            blocked.setdefault(node.reason, []).append(node.id)
        elif node.reason:
            run.out.note_if_table(with_subject(node.id, node.reason))
    for reason, names in blocked.items():
        run.out.note_if_table(with_subject(summarize_list(names), reason))
    for problem in status.found():
        is_minor = problem.severity is Severity.MINOR
        (run.out.note_if_table if is_minor else run.out.note)(str(problem))


def _show_notes(run: Invocation, result: ClusterCheck) -> None:
    """Print the notes below the table."""
    status, snapshots = result.status, result.assessment.evidence.snapshots
    if status.linearizable:
        run.out.note_if_table(linearizable_note(status.linearizable))
    _show_problems(run, status)
    for text in describe_lateness(result.assessment.lateness, len(status.nodes)):
        run.out.note(text)
    if status.unreachable_links and not run.out.is_json:
        run.out.note(summarize_links(snapshots, status.unreachable_links))
    if status.failed_attempts and not run.out.is_json:
        run.out.note(_describe_failed_attempts(status.failed_attempts))
    if holders := [name for name, snapshot in snapshots.items() if snapshot.hints_held]:
        remedy = REMEDIES[HintState.HELD]
        run.out.note(f"hint delivery is paused on {summarize_list(holders)}; {remedy}")
    if status.slow_motion:
        run.out.warn(SLOW_MOTION_NOTE, hint=HOW_TO_END)
    if status.in_force:
        run.out.note(active_faults_note(status.in_force, [node.id for node in status.nodes]))
    if any(node.state == UP for node in status.nodes):  # Otherwise, the table says it all.
        for outage in status.unavailable or ():
            run.out.warn(describe_unavailable(outage))


def _describe_failed_attempts(attempts: FailedAttemptsDocument) -> str:
    causes = ", ".join(f"{cause}: {count:,}" for cause, count in attempts.causes.items())
    return (
        f"{pluralize(attempts.count, 'attempt')} failed in the last {format_duration(RECENT_S)} "
        f"({causes}), most recently {format_duration(round(attempts.latest_ms_ago / 1000, 1))} ago"
    )
