"""Node lifecycle commands: `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `wipe`.

Each command returns once its action is complete and lists the affected nodes. Nodes that were
already in the requested state are skipped and not listed.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

from kvctl.cli.confirm import can_confirm, confirm, require_name_if_ephemeral
from kvctl.cli.context import Invocation
from kvctl.cli.options import For, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, validates
from kvctl.engine.action_text import PAST_TENSE
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.roles import NodeControl
from kvctl.errors import ClusterNotFoundError, ExitCode, LastCopyError
from kvctl.paths import cluster_directory
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.durations import format_duration
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

Nodes = Annotated[
    Names,
    "NODE",
    "Node names, separated by spaces or commas. @b selects all nodes in data center or zone b.",
    known_nodes,
]
All = Annotated[bool, "--all", "Select all nodes in the cluster."]
NoWait = Annotated[bool, "Return without waiting for the nodes to be ready."]
DryRun = Annotated[
    bool,
    "Show the shares of keys that clients could still get and put, with the cluster's R and W and "
    "with other values, without affecting any node.",
    BuiltinOnly("explanations and dry runs"),
]


@command("start", needs=NodeControl, ignore_broken_pipe=True)
def start(
    run: Invocation, nodes: Nodes = (), *, everyone: All = False, no_wait: NoWait = False
) -> None:
    """Start nodes and wait until they are ready.

    A node is ready when it serves requests and all running peers can reach it.

    Examples:
      kvctl start n1 n2
      kvctl start --all
    """
    with report_nodes_on_interrupt(run):
        affected = _engine_for_selection(run, nodes).start(*nodes, wait=not no_wait)
    _show(run, "start", affected)


@command("stop", needs=NodeControl, ignore_broken_pipe=True)
def stop(run: Invocation, nodes: Nodes = (), *, everyone: All = False, for_: For = None) -> None:
    """Stop nodes gracefully.

    Each node finishes its current work before it exits. A node that does not exit within the
    timeout is killed.

    Examples:
      kvctl stop n3
      kvctl stop n3 --for 10s
    """
    if everyone and for_ is None and _has_foreground_command(run):  # This acts as `down`.
        require_name_if_ephemeral(run, "stop")
    grace_s = run.options.timeout or 10.0
    affected = _engine_for_selection(run, nodes).stop(*nodes, for_s=for_, grace_s=grace_s)
    _show(run, "stop", affected, for_)


def _has_foreground_command(run: Invocation) -> bool:
    """Return True if the cluster was inferred, and `kvctl up --fg` is attached to it."""
    from kvctl.processes.foreground_marker import is_attached  # noqa: PLC0415 - fast startup

    name = run.pin_cluster()
    return name is not None and is_attached(cluster_directory(name))


@command("restart", needs=NodeControl, ignore_broken_pipe=True)
def restart(
    run: Invocation,
    nodes: Nodes = (),
    *,
    everyone: All = False,
    rolling: Annotated[
        bool,
        "Restart one node at a time, and wait for the replicas to converge before restarting the "
        "next.",
        Capability.ROLLING_RESTART,
    ] = False,
    no_wait: NoWait = False,
) -> None:
    """Stop nodes gracefully and start them again.

    By default, all selected nodes restart at the same time. With --rolling, they restart one at a
    time and --timeout applies to each node.

    Examples:
      kvctl restart n1
      kvctl restart --all --rolling    restart the cluster without downtime
    """
    with report_nodes_on_interrupt(run):
        engine = _engine_for_selection(run, nodes)
        affected = engine.restart(*nodes, wait=not no_wait, rolling=rolling)
    _show(run, "restart", affected)


@validates(restart)
def _validate_restart(rolling: bool, no_wait: bool) -> None:
    if rolling and no_wait:
        raise InvalidRequestError("--rolling and --no-wait cannot be used together")


@command("kill", needs=NodeControl, ignore_broken_pipe=True)
def kill(
    run: Invocation,
    nodes: Nodes = (),
    *,
    everyone: All = False,
    for_: For = None,
    dry_run: DryRun = False,
) -> None:
    """Kill nodes immediately (SIGKILL).

    Simulates a crash. No acknowledged writes are lost. Run `kvctl start NODE` to start a node
    again.

    Examples:
      kvctl kill n2
      kvctl kill n1,n2 --for 30s
      kvctl kill n1,n2 --dry-run    compare the cost with each R and W
    """
    engine = _engine_for_selection(run, nodes)
    if dry_run:
        from kvctl.cli.dry_run import preview_outage  # noqa: PLC0415 - not in a browser

        preview_outage(run, nodes)
    else:
        _show(run, "kill", engine.kill(*nodes, for_s=for_), for_)


@command("pause", needs=NodeControl, ignore_broken_pipe=True)
def pause(
    run: Invocation,
    nodes: Nodes = (),
    *,
    everyone: All = False,
    for_: For = None,
    dry_run: DryRun = False,
) -> None:
    """Suspend nodes so that they stop responding (SIGSTOP).

    Simulates a machine that hangs, swaps heavily, or is stuck in a long garbage collection pause.

    Examples:
      kvctl pause n2
      kvctl pause n2 --for 10s
    """
    engine = _engine_for_selection(run, nodes)
    if dry_run:
        from kvctl.cli.dry_run import preview_outage  # noqa: PLC0415 - not in a browser

        preview_outage(run, nodes, must_run=True)
    else:
        _show(run, "pause", engine.pause(*nodes, for_s=for_), for_)


@command("resume", needs=NodeControl, ignore_broken_pipe=True)
def resume(run: Invocation, nodes: Nodes = (), *, everyone: All = False) -> None:
    """Resume paused nodes (SIGCONT).

    Like `kvctl heal`, this waits until the nodes and their running peers can reach each other.

    Examples:
      kvctl resume n2
    """
    _show(run, "resume", _engine_for_selection(run, nodes).resume(*nodes))


@command("wipe", needs=NodeControl, ignore_broken_pipe=True)
def wipe(
    run: Invocation,
    nodes: Nodes = (),
    *,
    everyone: All = False,
    no_wait: NoWait = False,
    force: Annotated[bool, "Wipe a node even if it may hold the last copy of some data."] = False,
) -> ExitCode:
    """Erase all data on the selected nodes and restart them.

    Simulates replacing a failed disk: the node keeps its name and its position in the ring.
    Acknowledged writes can be lost if you wipe a write quorum, at once or in turn, before the other
    replicas have caught up. If this may erase the last copy of some data, kvctl asks first on a
    terminal, and otherwise requires --force.

    Examples:
      kvctl wipe n3
    """
    with report_nodes_on_interrupt(run):
        engine = _engine_for_selection(run, nodes)
        try:
            affected = engine.wipe(*nodes, wait=not no_wait, force=force)
        except LastCopyError as error:
            if not can_confirm(run):
                raise
            if not confirm(run, error.message):
                return ExitCode.NO
            affected = engine.wipe(*nodes, wait=not no_wait, force=True)
    _show(run, "wipe", affected)
    if affected:
        run.out.note_if_table(
            "a wiped node does not count toward read quorums until it is rebuilt from the other "
            "replicas"
        )
        run.out.note_if_table(Advice("hint: run {} to wait for the rebuild", ("wait", "converged")))
    return ExitCode.DONE


@validates(start, stop, restart, kill, pause, resume, wipe)
def check_selection(nodes: Names, everyone: bool) -> None:
    """Raise `InvalidRequestError` unless the user gave either node names or `--all`.

    `Engine` methods treat an empty selection as all nodes. Requiring `--all` keeps a command from
    selecting every node by accident.
    """
    if everyone and nodes:
        raise InvalidRequestError("--all cannot be used together with node names")
    if not everyone and not nodes:
        raise InvalidRequestError(
            "no nodes specified", hint="specify one or more nodes, or use --all"
        )


def _engine_for_selection(run: Invocation, nodes: Names) -> NodeControl:
    """Return the engine, unless `all` was meant as --all."""
    if nodes == ("all",) and "all" not in run.engine.config.names:
        raise InvalidRequestError(
            "unknown node 'all'", hint="use --all to select all nodes", rejected="all"
        )
    return NodeControl.of(run.engine)


def _show(run: Invocation, action: str, nodes: tuple[str, ...], for_s: float | None = None) -> None:
    verb = PAST_TENSE[action]
    document = {verb: list(nodes), "for_s": for_s} if for_s else {verb: list(nodes)}
    names = ", ".join(nodes)
    if run.out.format is not OutputFormat.TABLE:
        run.out.action_result(document, Table((verb.upper(),), [(node,) for node in nodes]))
    elif nodes and not run.out.is_silent:
        run.out.wrapped_line(f"{verb} {names}")
    if not nodes:
        run.out.note_if_table(f"nothing to do: no nodes needed to be {verb}")
    elif for_s:
        undo = "resume" if action == "pause" else "restart"
        run.out.note_if_table(f"{names} will {undo} automatically in {format_duration(for_s)}")


@contextmanager
def report_nodes_on_interrupt(run: Invocation) -> Iterator[None]:
    """On Ctrl-C inside the block, print which nodes are running and re-raise the interrupt."""
    try:
        yield
    except KeyboardInterrupt:
        for line in _interrupt_summary(run.engine):
            run.out.note(line)
        raise


def _interrupt_summary(engine: Engine) -> list[str]:
    try:
        running, names = set(engine.running_nodes() or ()), engine.config.names
    except ClusterNotFoundError:
        return ["interrupted before any node was started"]
    stopping = running & {*engine.stopping_nodes()}  # Signaled nodes continue to shut down.
    groups = {
        "running": [node for node in names if node in running and node not in stopping],
        "stopping": [node for node in names if node in stopping],
        "not running": [node for node in names if node not in running],
    }
    states = [
        f"{summarize_list(group)} {'is' if len(group) == 1 else 'are'} {state}"
        for state, group in groups.items()
        if group
    ]
    return [
        f"interrupted: {'; '.join(states)}",
        "hint: run `kvctl up` to start all nodes, or `kvctl down` to stop them",
    ]
