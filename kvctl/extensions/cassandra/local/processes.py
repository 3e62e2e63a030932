"""Starting and finding the processes of local Cassandra clusters.

Every process has its cluster's directory and its role on its command line, so it can be found even
if the command that started it was killed, or the directory was deleted. A node's role is its name.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import psutil

from kvctl.errors import NodeStartError
from kvctl.paths import ClusterDirectory
from kvctl.paths.process_info import process_arguments
from kvctl.processes.detach import start_session
from kvctl.processes.discovery import (
    DIRECTORY_TAG,
    ProcessIdentity,
    command_lines,
    kill_processes,
    running_nodes,
    start_time_s,
)
from kvctl.processes.polling import poll
from kvctl.processes.presence import (
    REJECT_AFTER_S,
    REPORT_AFTER_S,
    find_hidden,
    is_open_in,
    reject_hidden,
)
from kvctl_node.config.node_layout import LOG_FILE, NODES_FOLDER

PROXY = "+proxy"
NODETOOL = "+nodetool"
MEMBERSHIP = "+membership"
TIMER = "+timer"
"""The roles of processes other than nodes. A node name cannot start with `+`."""
_ROLE_TAG = "kvctl.role="
_WATCHDOG = """
while read -r line; do
    [ "$line" = done ] && exit
    set -- "$@" "$line"
done
exec "$@"
"""
"""A script that runs its command with the input lines as arguments, unless one line is `done`."""
_GATE = 'read -r _ && exec "$@" </dev/null'
"""A wrapper that becomes the command once it reads a line, and exits if its input closes first."""


class ClusterProcess(NamedTuple):
    """A process that belongs to a local Cassandra cluster."""

    directory: Path
    role: str
    identity: ProcessIdentity

    @property
    def is_node(self) -> bool:
        """Whether the process is a Cassandra server."""
        return not self.role.startswith("+")


def java_tags(directory: ClusterDirectory, role: str) -> list[str]:
    """Return the JVM flags by which `find_processes` recognizes a process."""
    return [f"-D{DIRECTORY_TAG}{directory.path.resolve()}", f"-D{_ROLE_TAG}{role}"]


def python_command(directory: ClusterDirectory, role: str, module: str, *words: str) -> list[str]:
    """Return a tagged command that runs a module of this package on the cluster's directory."""
    tags = [f"-X{tag.removeprefix('-D')}" for tag in java_tags(directory, role)]
    return [
        sys.executable,
        *tags,
        "-P",
        "-m",
        f"{__package__}.{module}",
        str(directory.path),
        *words,
    ]


def find_processes(directory: ClusterDirectory | None = None) -> list[ClusterProcess]:
    """Return the processes of one cluster, or of all clusters on this host."""
    wanted = directory and directory.path.resolve()
    found = []
    for pid, arguments in command_lines(DIRECTORY_TAG):
        tags = arguments[1:3]
        if (
            len(tags) == 2
            and tags[0].startswith(DIRECTORY_TAG, 2)
            and tags[1].startswith(_ROLE_TAG, 2)
        ):
            path, role = (tag.partition("=")[2] for tag in tags)
            if wanted in (None, Path(path)):
                identity = ProcessIdentity(pid, start_time_s(pid), tags[0])
                found.append(ClusterProcess(Path(path), role, identity))
    return found


def node_processes(directory: ClusterDirectory) -> dict[str, ProcessIdentity]:
    """Return the process of each node that has one, including paused nodes."""
    return {found.role: found.identity for found in find_processes(directory) if found.is_node}


def nodes_elsewhere(directory: ClusterDirectory, after_s: float = REPORT_AFTER_S) -> list[str]:
    """Return the nodes that run in another PID namespace. See `kvctl.processes.presence`."""
    visible = node_processes(directory)
    paths = sorted(directory.path.glob(f"{NODES_FOLDER}/*/{LOG_FILE}"))
    logs = {path.parent.name: path for path in paths if path.parent.name not in visible}
    return find_hidden(logs, partial(is_open_in, DIRECTORY_TAG), after_s)


def active_nodes(directory: ClusterDirectory) -> list[str]:
    """Return the nodes that are running in any namespace, unless they are known to be paused."""
    return [*running_nodes(node_processes(directory)), *nodes_elsewhere(directory)]


def reject_elsewhere(directory: ClusterDirectory) -> None:
    """Raise `RunningElsewhereError` if any node runs in another PID namespace."""
    reject_hidden(directory.name, nodes_elsewhere(directory, REJECT_AFTER_S))


def with_role(directory: ClusterDirectory, role: str) -> list[ProcessIdentity]:
    """Return the cluster's processes that have a role."""
    return [found.identity for found in find_processes(directory) if found.role == role]


def spawn(
    command: Sequence[str], log: Path, *, register: Callable[[ProcessIdentity], None] | None = None
) -> ProcessIdentity:
    """Start a tagged command in its own session, and append its output to `log`.

    The command runs in the directory that contains the log. If `register` is given, the command
    runs only after that function has received the process's identity and returned.
    """
    try:
        with log.open("ab") as output:
            child = start_session(
                command if register is None else ["/bin/sh", "-c", _GATE, "sh", *command],
                log.parent,
                stdin=subprocess.DEVNULL if register is None else subprocess.PIPE,
                stdout=output,
                stderr=output,
            )
        # The child has not been reaped, so its pid cannot have been reused.
        identity = ProcessIdentity(child.pid, start_time_s(child.pid), command[1])
        if register is not None and child.stdin is not None:
            with child.stdin as gate:
                register(identity)
                gate.write(b"\n")
    except OSError as error:
        raise NodeStartError(f"cannot start {command[0]}: {error}") from error
    return identity


class Launch:
    """A group of processes that survive only if their startup completes. See `launching`."""

    def __init__(self, watchdog: subprocess.Popen[bytes]) -> None:
        self._watchdog = watchdog
        self.started: list[ProcessIdentity] = []

    def spawn(self, command: Sequence[str], log: Path) -> ProcessIdentity:
        """Start a process as part of this group."""
        return spawn(command, log, register=self._register)

    def _register(self, identity: ProcessIdentity) -> None:
        self.started.append(identity)
        assert self._watchdog.stdin is not None
        self._watchdog.stdin.write(f"{json.dumps(identity)}\n".encode())


@contextmanager
def launching() -> Iterator[Launch]:
    """Yield a `Launch` whose processes are killed unless the block finishes normally.

    If this process is killed, a shell sees its pipe close and runs `watchdog` to kill them instead.
    """
    watchdog = subprocess.Popen(
        ["/bin/sh", "-c", _WATCHDOG, "sh", sys.executable, "-P", "-m", f"{__package__}.watchdog"],
        bufsize=0,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        start_new_session=True,
    )
    launch = Launch(watchdog)
    try:
        yield launch
    except BaseException:
        kill_processes(launch.started)
        raise
    finally:
        # `find_processes` does not recognize a wrapper until it has become its command.
        _wait_for_wrappers(launch.started)
        watchdog.communicate(b"done\n")


def _wait_for_wrappers(processes: Sequence[ProcessIdentity]) -> None:
    for identity in processes:
        with suppress(psutil.Error):  # the process has exited
            process = psutil.Process(identity.pid)
            for _ in poll(5.0, every_s=0.01):
                if _GATE not in process_arguments(process):
                    break
