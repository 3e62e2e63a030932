"""Node processes as the operating system shows them: found, identified, signalled, waited for.

A process is identified by its pid, its start time, and the nonce on its command line. Pids are
reused, so all three are compared before a signal is sent. A zombie counts as dead.

The start time is the one the kernel counts from boot where `/proc` has it, because a wall-clock
start time shifts when the clock is set.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import NamedTuple

import psutil

from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.errors import KvctlError

NODE_MODULE = "kvctl_node"
DEFERRED_MODULE = "kvctl.deferred"
GRACE_S = 10.0
"""How long a node may take to finish its turn and commit after SIGTERM."""
_START_TOLERANCE_S = 0.5
_START_IS_EXACT = Path("/proc/self/stat").exists()
"""Elsewhere, as on macOS, a process seems to have another start once the clock was set."""
_POLL_S = 0.01
_ENDED = (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)

_children: set[int] = set()
"""Nodes this very process spawned and has to reap; other kvctl processes' nodes belong to init."""


class ProcessIdentity(NamedTuple):
    """Which process is meant, beyond doubt."""

    pid: int
    started_s: float
    nonce: str


class ProcessState(Enum):
    """What a process is doing."""

    RUNNING = "running"
    PAUSED = "paused"
    GONE = "gone"


class FoundNode(NamedTuple):
    """A node process found by its command line."""

    directory: Path
    """The cluster's directory as it was called when the process was started."""
    name: str
    identity: ProcessIdentity
    cluster_id: str = ""
    """The cluster it was started for; "" if its command line does not say."""
    working_directory: Path | None = None
    """The cluster's directory as it is called now; a removed one keeps its name."""


def adopt(child: subprocess.Popen[bytes]) -> None:
    """Remember a spawned child, so that it is reaped when it ends."""
    _children.add(child.pid)


def reap() -> None:
    """Collect the children that ended, so that they do not stay behind as zombies."""
    for pid in tuple(_children):
        try:
            ended, _ = os.waitpid(pid, os.WNOHANG)
        except ChildProcessError:  # somebody else has waited for it, or this is a fork
            ended = pid
        if ended:
            _children.discard(pid)


def start_time_s(pid: int) -> float:
    """When the process started, in seconds on a clock of the system's; 0.0 if there is none."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_bytes()
    except OSError:
        pass  # no such process, or no /proc: ask psutil, which knows every platform
    else:
        # Fields after the parenthesised command name; the 22nd of all is the start in clock ticks.
        ticks = int(stat.rpartition(b")")[2].split()[19])
        return ticks / os.sysconf("SC_CLK_TCK")
    try:
        return float(psutil.Process(pid).create_time())
    except psutil.Error:
        return 0.0


def arguments_of(process: psutil.Process) -> list[str]:
    """The command line; [] if the system does not tell it. Raises `psutil.NoSuchProcess`.

    macOS refuses it now and then, even for one's own processes. Depending on its version, psutil
    makes an `AccessDenied`, an `OSError` or a `SystemError` of that.
    """
    try:
        return process.cmdline()
    except (psutil.AccessDenied, OSError, SystemError):
        return []


def state_of(identity: ProcessIdentity | None) -> ProcessState:
    """What the process of this identity does; GONE if another process has its pid now."""
    if identity is None or identity.pid <= 0:
        return ProcessState.GONE
    reap()
    started_then = abs(start_time_s(identity.pid) - identity.started_s) <= _START_TOLERANCE_S
    if _START_IS_EXACT and not started_then:
        return ProcessState.GONE
    try:
        process = psutil.Process(identity.pid)
        with process.oneshot():
            status = process.status()
            arguments = [] if status in _ENDED else arguments_of(process)
    except psutil.ZombieProcess:
        status, arguments = psutil.STATUS_ZOMBIE, []  # it ended between the two looks
    except psutil.Error:
        return ProcessState.GONE
    if status in _ENDED:
        return ProcessState.RUNNING if _is_still_ending(process) else ProcessState.GONE
    # A process that is just being executed has no arguments for a moment, and is ours.
    if identity.nonce not in arguments and (arguments or not started_then):
        return ProcessState.GONE
    if status in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
        return ProcessState.PAUSED
    return ProcessState.RUNNING


def running_among(processes: Mapping[str, ProcessIdentity]) -> list[str]:
    """The nodes whose processes run: neither gone nor paused."""
    return [name for name, one in processes.items() if state_of(one) is ProcessState.RUNNING]


def _is_still_ending(process: psutil.Process) -> bool:
    """Whether a zombie has threads left, which keep its sockets and locks for another moment."""
    if process.pid in _children:
        return True  # ours, and `reap` has just found that it has not ended completely
    try:
        return process.num_threads() > 1
    except psutil.Error:
        return False


def send_signal(identity: ProcessIdentity, number: signal.Signals) -> bool:
    """Signal the process; False if it is gone. Raises `KvctlError` if that is not allowed."""
    if state_of(identity) is ProcessState.GONE:
        return False
    try:
        os.kill(identity.pid, number)
    except ProcessLookupError:
        return False
    except PermissionError as error:
        raise KvctlError(
            f"process {identity.pid} belongs to another user", hint="rerun the command as that user"
        ) from error
    return True


def wait_state(
    identities: Iterable[ProcessIdentity], wanted: ProcessState, *, timeout_s: float
) -> list[ProcessIdentity]:
    """Wait until all are in the state; returns those that are not after `timeout_s` seconds."""
    late = list(identities)
    for _ in looks(timeout_s, every_s=_POLL_S):
        late = [one for one in late if state_of(one) is not wanted]
        if not late:
            break
    return late


def end_processes(
    identities: Sequence[ProcessIdentity], *, grace_s: float = GRACE_S
) -> list[ProcessIdentity]:
    """SIGTERM to all at once, SIGKILL to those that outlive the grace; all are gone on return.

    Paused processes are resumed, since a stopped process handles no SIGTERM. Returns those that had
    to be killed. Raises `KvctlError` if even that did not end one (a process stuck in the kernel).
    """
    for identity in identities:
        send_signal(identity, signal.SIGTERM)
        send_signal(identity, signal.SIGCONT)
    stubborn = wait_state(identities, ProcessState.GONE, timeout_s=grace_s)
    kill_processes(stubborn)
    return stubborn


def kill_processes(identities: Sequence[ProcessIdentity]) -> None:
    """SIGKILL to all at once; all are gone on return. Raises `KvctlError` if one is not."""
    for identity in identities:
        send_signal(identity, signal.SIGKILL)
    immortal = wait_state(identities, ProcessState.GONE, timeout_s=10.0)
    if immortal:
        pids = ", ".join(str(identity.pid) for identity in immortal)
        noun = "process" if len(immortal) == 1 else "processes"
        raise KvctlError(f"{noun} {pids} did not exit after SIGKILL")


def find_nodes() -> list[FoundNode]:
    """All node processes of this machine that this user may look at, of whatever cluster."""
    found = []
    for pid, arguments in _command_lines():
        options = module_options(arguments, NODE_MODULE)
        if {"--directory", "--name", "--nonce"} <= options.keys():
            identity = ProcessIdentity(pid, start_time_s(pid), options["--nonce"])
            found.append(
                FoundNode(
                    Path(options["--directory"]),
                    options["--name"],
                    identity,
                    options.get("--cluster-id", ""),
                    _working_directory(pid),
                )
            )
    return found


def _working_directory(pid: int) -> Path | None:
    try:
        return Path(psutil.Process(pid).cwd())
    except psutil.Error:
        return None  # ended meanwhile, or another user's


def words_for(process: psutil.Process) -> str:
    """Which process it is, for a sentence: a node by its name and directory, else the program."""
    options = module_options(arguments_of(process), NODE_MODULE)
    if {"--directory", "--name"} <= options.keys():
        return f"node {options['--name']} of {options['--directory']} (process {process.pid})"
    return f"{process.name()} (process {process.pid})"


def find_deferred(directory: Path, flag: str = "--nonce") -> list[ProcessIdentity]:
    """The processes that were left behind to do something to this cluster, or those with a flag:
    `--autoscale` watches the load, `--gateway` serves other clients."""
    return [one for one, arguments in deferred_arguments(directory).items() if flag in arguments]


def deferred_arguments(directory: Path) -> dict[ProcessIdentity, list[str]]:
    """The same processes, each with what it was told."""
    found = {}
    for pid, arguments in _command_lines():
        options = module_options(arguments, DEFERRED_MODULE)
        place = options.get("--directory")
        if place and "--nonce" in options and Path(place).resolve() == directory.resolve():
            identity = ProcessIdentity(pid, start_time_s(pid), options["--nonce"])
            found[identity] = arguments[arguments.index(DEFERRED_MODULE) + 1 :]
    return found


def _command_lines() -> Iterable[tuple[int, list[str]]]:
    """(pid, argument vector) of every process; zombies have none."""
    for process in psutil.process_iter():
        try:
            yield process.pid, arguments_of(process)
        except psutil.Error:
            continue  # ended meanwhile, or another user's


def module_options(arguments: Sequence[str], module: str) -> dict[str, str]:
    """The `--option value` pairs after `-m module`; empty if this is not that module's process."""
    for index in range(len(arguments) - 1):
        if arguments[index] == "-m" and arguments[index + 1] == module:
            rest = arguments[index + 2 :]
            return dict(zip(rest[::2], rest[1::2], strict=False))
    return {}
