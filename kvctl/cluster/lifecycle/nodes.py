"""Starting, stopping, killing, pausing and wiping nodes; each returns when it is done.

    start    the node serves again, and the running nodes and it see each other
    stop     SIGTERM: it finished its turn, committed and is gone; SIGKILL after the grace
    kill     SIGKILL: it is gone, as in a crash, and counts as dead until it is started
    pause    SIGSTOP: it stands still with its sockets open, as a stalled machine does
    resume   SIGCONT: it runs again
    wipe     stopped, its data deleted, started again if it ran or should have run

All functions take a `HeldState`, that is, their caller holds the cluster's lock.

A wiped node starts with an empty disk under its old name. If it used a dot a second time, that dot
would name two values, and an acknowledged write would be lost. So kvctl reads the highest actor
epoch from the disk before it is deleted, and passes it to the node at the start.
"""

from __future__ import annotations

import secrets
import shutil
import signal
from collections.abc import Sequence

from msgspec.structs import replace

from kvctl.cluster.lifecycle.upgrade import check_room, upgrade_data
from kvctl.cluster.processes.discovery import (
    GRACE_S,
    ProcessIdentity,
    ProcessState,
    end_processes,
    kill_processes,
    send_signal,
    state_of,
    wait_state,
)
from kvctl.cluster.processes.orphans import end_displaced
from kvctl.cluster.processes.ports import check_ports
from kvctl.cluster.processes.readiness import wait_until_ready
from kvctl.cluster.processes.spawn import spawn_node
from kvctl.cluster.processes.version_skew import refuse_strangers
from kvctl.cluster.state.locked_state import HeldState
from kvctl.cluster.state.registry import RUNNING, STOPPED
from kvctl.errors import ContradictionError, HomeError, KvctlError, NodeStartError
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import KEPT_BY_WIPE
from kvctl_node.runtime.fd_limits import check_hard_limit, node_files
from kvctl_node.storage.offline_identity import read_past_identity

LOST_EPOCHS = 1 << 20
"""Added to the last known actor epoch when a disk to be wiped cannot be read: more epochs than a
node begins between two looks at it."""
_SIGNAL_S = 10.0


def start_nodes(
    held: HeldState, wanted: Sequence[str], *, timeout_s: float | None = None
) -> tuple[str, ...]:
    """Start those of the nodes that have no process, and wait until all of `wanted` are ready; here
    and below, `timeout_s` None means not to wait.

    A paused node has a process and is left alone: `resume` is for that. Returns the nodes started.
    Raises `ClusterUnreachableError` beside nodes of a version that speaks another protocol;
    `PortTakenError`, `NodeStartError`, `WaitTimeoutError`.
    """
    names = held.chosen(wanted)
    end_displaced(held, names)
    refuse_strangers(held.processes())
    started: list[str] = []
    while True:
        processes = held.processes()
        started += _start_missing(held, names, processes)
        if timeout_s is None:
            return tuple(started)
        try:
            snapshots = wait_until_ready(
                held.directory, held.config, processes, names, timeout_s=timeout_s
            )
        except NodeStartError:
            # One that was killed a moment ago may still have seemed to run: it is started as well.
            gone = {name for name in names if state_of(processes[name]) is ProcessState.GONE}
            if not gone or not gone.isdisjoint(started):
                raise
        else:
            held.remember_snapshots(snapshots)
            return tuple(started)


def _start_missing(
    held: HeldState, names: Sequence[str], processes: dict[str, ProcessIdentity]
) -> list[str]:
    """Start those of the nodes that are not among `processes`, and add them; returns them."""
    down = [name for name in names if name not in processes]
    _refuse_paused(names, processes)
    if down:
        check_open_files(held.config)
        upgrade_data(held, down)
    check_ports([held.config.node(name) for name in down])
    held.remember_wanted(names, RUNNING)
    try:
        for name in down:
            known = held.run.node(name)
            processes[name] = spawn_node(held.directory, name, held.config.cluster_id, known)
    except KvctlError:
        # Nobody killed what could not be started: it is stopped.
        held.remember_wanted([name for name in down if name not in processes], STOPPED)
        raise
    finally:
        held.remember(  # those found by searching, too
            {name: replace(held.run.node(name), **one._asdict()) for name, one in processes.items()}
        )
    return down


def check_open_files(config: ClusterConfig) -> None:
    """Raises `OpenFilesError` if a node of this cluster may open fewer files than it needs."""
    count = len(config.nodes)
    who = config.nodes[0].name if count == 1 else f"each of the {count} nodes"
    check_hard_limit(node_files(config).total, who)


def _refuse_paused(names: Sequence[str], processes: dict[str, ProcessIdentity]) -> None:
    paused = [name for name in names if state_of(processes.get(name)) is ProcessState.PAUSED]
    if paused:
        raise ContradictionError(
            f"cannot start {', '.join(paused)}: paused, not stopped",
            hint=f"run `kvctl resume {' '.join(paused)}` instead",
        )


def stop_nodes(
    held: HeldState, wanted: Sequence[str] = (), *, grace_s: float = GRACE_S, then: str = STOPPED
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Stop the nodes cleanly. Returns (those that ran, those of them that had to be killed).

    `then`: what is wanted of them afterwards, for the next command if this one is interrupted.
    """
    names = held.chosen(wanted)
    held.remember_snapshots(held.ask_running(names))
    held.remember_wanted(names, then)
    processes = held.processes(names)
    stubborn = end_processes(list(processes.values()), grace_s=grace_s)
    held.remember_gone(names)
    killed = tuple(name for name, identity in processes.items() if identity in stubborn)
    return tuple(processes), killed


def restart_nodes(
    held: HeldState, wanted: Sequence[str], *, timeout_s: float | None
) -> tuple[str, ...]:
    """Stop the nodes cleanly and start them. Returns all of them."""
    names = held.chosen(wanted)
    refuse_strangers(held.processes(one for one in held.config.names if one not in names))
    check_room(held.directory, names)
    stop_nodes(held, names)
    return start_nodes(held, names, timeout_s=timeout_s)


def kill_nodes(held: HeldState, wanted: Sequence[str]) -> tuple[str, ...]:
    """SIGKILL the nodes; they are gone on return. Returns those that had a process.

    They still count as wanted, hence as dead: a crash is what this is for.
    """
    names = held.chosen(wanted)
    processes = held.processes(names)
    held.remember_wanted(processes, RUNNING)
    kill_processes(list(processes.values()))
    return tuple(processes)


def pause_nodes(held: HeldState, wanted: Sequence[str]) -> tuple[str, ...]:
    """SIGSTOP the nodes; they stand still on return. Raises `ContradictionError` if one is down."""
    return _stop_or_continue(held, wanted, signal.SIGSTOP, ProcessState.PAUSED, "pause")


def resume_nodes(held: HeldState, wanted: Sequence[str]) -> tuple[str, ...]:
    """SIGCONT the nodes; they run on return. Raises `ContradictionError` if one is down."""
    return _stop_or_continue(held, wanted, signal.SIGCONT, ProcessState.RUNNING, "resume")


def _stop_or_continue(
    held: HeldState, wanted: Sequence[str], number: signal.Signals, state: ProcessState, verb: str
) -> tuple[str, ...]:
    """Signal all, wait for all. Returns those whose state changed; without names, of all nodes
    those that have a process.
    """
    names = held.chosen(wanted)
    processes = held.processes(names)
    missing = [name for name in names if wanted and name not in processes]
    if missing:
        raise ContradictionError(
            f"cannot {verb} {', '.join(missing)}: not running",
            hint=f"run `kvctl start {' '.join(missing)}`",
        )
    changed = {name: one for name, one in processes.items() if state_of(one) is not state}
    held.remember_wanted(processes, RUNNING)
    for identity in changed.values():
        send_signal(identity, number)
    late = wait_state(changed.values(), state, timeout_s=_SIGNAL_S)
    for name, identity in changed.items():
        if identity in late:
            raise KvctlError(f"{name} (process {identity.pid}) did not {verb}")
    return tuple(changed)


def wipe_nodes(
    held: HeldState, wanted: Sequence[str], *, timeout_s: float | None
) -> tuple[str, ...]:
    """Delete the nodes' data; those that ran, or were dead, run again, empty, on return.

    A dead node is included because a disk too damaged to start from is what a wipe mends. Returns
    all wiped.
    """
    names = held.chosen(wanted)
    refuse_strangers(held.processes(one for one in held.config.names if one not in names))
    running = held.processes(names)
    again = [name for name in names if name in running or held.run.node(name).wanted == RUNNING]
    if again:
        stop_nodes(held, again, then=RUNNING)
    for name in names:
        _remember_past(held, name)
        _delete_data(held, name)
    if again:
        start_nodes(held, again, timeout_s=timeout_s)
    return names


def _remember_past(held: HeldState, name: str) -> None:
    """Note the highest generation and actor epoch a stopped node ever used, before it forgets."""
    known = held.run.node(name)
    disk = read_past_identity(held.directory.node(name))
    if disk is None:
        past = (known.generation, known.actor_epoch + LOST_EPOCHS)
    else:
        past = (max(known.generation, disk.generation), max(known.actor_epoch, disk.actor_epoch))
    held.remember_of([name], generation=past[0], actor_epoch=past[1])


def _delete_data(held: HeldState, name: str) -> None:
    """Delete all a stopped node's directory holds, except its logs: all or nothing, by one rename.

    A half-emptied directory would look like a damaged disk rather than a new one.
    """
    path = held.directory.node(name)
    if not path.exists():
        return
    discarded = path.with_name(f".{name}.wiped-{secrets.token_hex(4)}")
    try:
        path.rename(discarded)
        path.mkdir(mode=0o700)
        for entry in discarded.iterdir():
            if entry.name.startswith(KEPT_BY_WIPE):
                entry.rename(path / entry.name)
        shutil.rmtree(discarded)
    except OSError as error:
        raise HomeError(f"cannot wipe {path}: {error.strerror}") from error
