"""Finding, identifying, signaling and waiting for node processes.

A process is identified by its pid, its start time and the nonce on its command line. Pids are
reused, so all three are compared before a signal is sent. A zombie counts as dead.

Where `/proc` is available, the start time is measured from boot, because a wall-clock start time
shifts when the clock is set.
"""

import io
import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import NamedTuple

import psutil

from kvctl.errors import KvctlError
from kvctl.paths.process_info import process_arguments
from kvctl.processes.polling import poll

NODE_MODULE = "kvctl_node"
DEFERRED_MODULE = "kvctl.deferred"
DIRECTORY_TAG = "kvctl.directory="
"""The prefix of the argument that names the cluster of a local Cassandra process."""
GRACE_S = 10.0
"""The time that a node has to finish its turn and commit after SIGTERM."""
_START_TOLERANCE_S = 0.5
_START_IS_EXACT = Path("/proc/self/stat").exists()
"""Whether start times are unaffected by clock changes, which requires `/proc` (not on macOS)."""
_POLL_S = 0.01
_ENDED = (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)

_children: set[int] = set()
"""The pids of children that this process must reap. init reaps those of exited kvctl commands."""


class ProcessIdentity(NamedTuple):
    """The values that identify a process even if its pid is reused."""

    pid: int
    started_s: float
    nonce: str


class ProcessState(Enum):
    """The state of a process, as the operating system reports it."""

    RUNNING = "running"
    PAUSED = "paused"
    GONE = "gone"


class NodeProcess(NamedTuple):
    """A node process found by its command line."""

    directory: Path
    """The path of the cluster directory when the process was started."""
    name: str
    identity: ProcessIdentity
    cluster_id: str = ""
    """The ID of the node's cluster, or "" if the command line does not include it."""
    working_directory: Path | None = None
    """The current path of the cluster directory. A deleted directory keeps its last path."""


def track_child(pid: int) -> None:
    """Register a spawned child, so that it is reaped when it exits."""
    _children.add(pid)


def reap() -> None:
    """Reap the children that have exited, so that they do not remain as zombies."""
    for pid in tuple(_children):
        try:
            ended, _ = os.waitpid(pid, os.WNOHANG)
        except ChildProcessError:  # already reaped elsewhere, or this process is a fork
            ended = pid
        if ended:
            _children.discard(pid)


def start_time_s(pid: int) -> float:
    """Return a process's start time on a system-specific clock, or 0.0 if it does not exist."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_bytes()
    except OSError:
        pass  # no such process or no /proc, so fall back to psutil
    else:
        # Split after the parenthesized command name. Field 22 is the start time in clock ticks.
        ticks = int(stat.rpartition(b")")[2].split()[19])
        return ticks / os.sysconf("SC_CLK_TCK")
    try:
        return float(psutil.Process(pid).create_time())
    except psutil.Error:
        return 0.0


def process_state(identity: ProcessIdentity | None) -> ProcessState:
    """Return the state of a process, which is GONE if its pid has been reused."""
    if identity is None or identity.pid <= 0:
        return ProcessState.GONE
    reap()
    start_matches = abs(start_time_s(identity.pid) - identity.started_s) <= _START_TOLERANCE_S
    if _START_IS_EXACT and not start_matches:
        return ProcessState.GONE
    try:
        process = psutil.Process(identity.pid)
        with process.oneshot():
            status = process.status()
            arguments = [] if status in _ENDED else process_arguments(process)
    except psutil.ZombieProcess:
        status, arguments = psutil.STATUS_ZOMBIE, []  # it exited between the two calls
    except psutil.Error:
        return ProcessState.GONE
    if status in _ENDED:
        return ProcessState.RUNNING if _is_still_exiting(process) else ProcessState.GONE
    # A process briefly has no arguments during exec, so the start time alone identifies it.
    if identity.nonce not in arguments and (arguments or not start_matches):
        return ProcessState.GONE
    if status in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
        return ProcessState.PAUSED
    return ProcessState.RUNNING


def running_nodes(processes: Mapping[str, ProcessIdentity]) -> list[str]:
    """Return the nodes whose processes are neither gone nor paused."""
    return [
        name
        for name, process in processes.items()
        if process_state(process) is ProcessState.RUNNING
    ]


def _is_still_exiting(process: psutil.Process) -> bool:
    """Return True if a zombie process still has threads.

    Those threads briefly keep the process's sockets and locks open.
    """
    if process.pid in _children:
        return True  # `reap` just found that this child has not fully exited
    try:
        return process.num_threads() > 1
    except psutil.Error:
        return False


def send_signal(identity: ProcessIdentity, number: signal.Signals) -> bool:
    """Signal a process, or return False if it is gone. Raises `KvctlError` if not permitted."""
    if process_state(identity) is ProcessState.GONE:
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


def _signal_each(identities: Sequence[ProcessIdentity], number: signal.Signals) -> None:
    for identity in identities:
        send_signal(identity, number)


SignalSender = Callable[[Sequence[ProcessIdentity], signal.Signals], None]


def wait_for_state(
    identities: Iterable[ProcessIdentity], target: ProcessState, *, timeout_s: float
) -> list[ProcessIdentity]:
    """Wait until the processes reach a state, and return those that have not by the timeout."""
    late = list(identities)
    for _ in poll(timeout_s, every_s=_POLL_S):
        late = [identity for identity in late if process_state(identity) is not target]
        if not late:
            break
    return late


def terminate_processes(
    identities: Sequence[ProcessIdentity],
    *,
    grace_s: float = GRACE_S,
    send: SignalSender = _signal_each,
) -> list[ProcessIdentity]:
    """Stop processes with SIGTERM, and wait for them to exit.

    Paused processes are resumed, because a stopped process cannot handle SIGTERM. Any process that
    outlasts the grace period gets SIGKILL. `send` sends the SIGTERM and the SIGKILL.

    Returns the processes that needed SIGKILL. Raises `KvctlError` if a process survives SIGKILL
    because it is stuck in the kernel.
    """
    send(identities, signal.SIGTERM)
    _signal_each(identities, signal.SIGCONT)
    survivors = wait_for_state(identities, ProcessState.GONE, timeout_s=grace_s)
    kill_processes(survivors, send=send)
    return survivors


def kill_processes(
    identities: Sequence[ProcessIdentity], *, send: SignalSender = _signal_each
) -> None:
    """Send SIGKILL to the processes and wait for them. Raises `KvctlError` if one survives."""
    send(identities, signal.SIGKILL)
    survivors = wait_for_state(identities, ProcessState.GONE, timeout_s=10.0)
    if survivors:
        pids = ", ".join(str(identity.pid) for identity in survivors)
        noun = "process" if len(survivors) == 1 else "processes"
        raise KvctlError(f"{noun} {pids} did not exit after SIGKILL")


def find_nodes() -> list[NodeProcess]:
    """Return all node processes on this host that the user can inspect, from any cluster."""
    found = []
    for pid, arguments in command_lines(NODE_MODULE):
        options = module_options(arguments, NODE_MODULE)
        if {"--directory", "--name", "--nonce"} <= options.keys():
            identity = ProcessIdentity(pid, start_time_s(pid), options["--nonce"])
            found.append(
                NodeProcess(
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
        return None  # the process has exited, or belongs to another user


def is_own_process(pid: int) -> bool:
    """Return True if the process exists and runs as this user."""
    try:
        return psutil.Process(pid).uids().effective == os.geteuid()
    except psutil.Error:
        return False


def describe_process(process: psutil.Process) -> str:
    """Describe a process for use in a message.

    A node is described by its name and directory, and any other process by its program name.
    """
    options = module_options(process_arguments(process), NODE_MODULE)
    if {"--directory", "--name"} <= options.keys():
        return f"node {options['--name']} of {options['--directory']} (process {process.pid})"
    return f"{process.name()} (process {process.pid})"


def find_background_processes(directory: Path, flag: str = "--nonce") -> list[ProcessIdentity]:
    """Return a cluster's background processes, or only those with a flag such as `--gateway`."""
    return [
        identity
        for identity, arguments in background_arguments(directory).items()
        if flag in arguments
    ]


def background_arguments(directory: Path) -> dict[ProcessIdentity, list[str]]:
    """Return the command-line arguments of each of a cluster's background processes."""
    found = {}
    for pid, arguments in command_lines(DEFERRED_MODULE):
        options = module_options(arguments, DEFERRED_MODULE)
        path = options.get("--directory")
        if path and "--nonce" in options and Path(path).resolve() == directory.resolve():
            identity = ProcessIdentity(pid, start_time_s(pid), options["--nonce"])
            found[identity] = arguments[arguments.index(DEFERRED_MODULE) + 1 :]
    return found


def command_lines(marker: str = "") -> Iterable[tuple[int, list[str]]]:
    """Yield the pid and arguments of every process. Zombies have no arguments.

    Processes whose command line lacks `marker` may be skipped, which is several times faster.
    """
    for pid in psutil.pids():
        try:
            if _may_contain(pid, marker):
                yield pid, process_arguments(psutil.Process(pid))
        except psutil.Error:
            continue  # the process has exited, or belongs to another user


def _may_contain(pid: int, marker: str) -> bool:
    try:
        with io.FileIO(f"/proc/{pid}/cmdline") as file:
            return marker.encode() in file.readall()
    except OSError:
        return True  # There may be no `/proc`, so leave the decision to psutil.


def module_options(arguments: Sequence[str], module: str) -> dict[str, str]:
    """Return the `--option value` pairs after `-m module`, or {} for any other command line."""
    for index in range(len(arguments) - 1):
        if arguments[index] == "-m" and arguments[index + 1] == module:
            rest = arguments[index + 2 :]
            return dict(zip(rest[::2], rest[1::2], strict=False))
    return {}
