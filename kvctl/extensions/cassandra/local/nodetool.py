"""Running nodetool against a node's JMX port."""

import math
import subprocess
import threading
import time
from collections.abc import Callable, Sequence

from kvctl.errors import ClusterUnreachableError, KvctlError, WaitTimeoutError
from kvctl.extensions.cassandra.local.access import nodetool_login
from kvctl.extensions.cassandra.local.cluster_directory import HOST, LocalCluster
from kvctl.extensions.cassandra.local.jvm import FAST_START, Jvm
from kvctl.extensions.cassandra.local.processes import (
    NODETOOL,
    java_tags,
    node_processes,
    reject_elsewhere,
)
from kvctl.paths import write_private_file
from kvctl.processes.discovery import ProcessIdentity, ProcessState, process_state
from kvctl.text.escaping import escape_unprintable
from kvctl_node.advice import Advice

_NODETOOL_CLASS = "org.apache.cassandra.tools.NodeTool"
_WATCH_INTERVAL_S = 0.1
_SILENT_LOGBACK = b'<configuration><root level="OFF"/></configuration>\n'


def require_running(cluster: LocalCluster, *names: str) -> None:
    """Raise `ClusterUnreachableError` if a node is paused or has no process."""
    processes = node_processes(cluster.directory)
    if processes.keys().isdisjoint(names):
        reject_elsewhere(cluster.directory)
    for name in names:
        _require_process(name, processes.get(cluster.config.node(name).name))


def _require_process(name: str, process: ProcessIdentity | None) -> None:
    state = process_state(process)
    if state is ProcessState.PAUSED:
        raise ClusterUnreachableError(f"{name} is paused", hint=Advice("run {}", ("resume", name)))
    if state is ProcessState.GONE:
        raise ClusterUnreachableError(
            f"{name} is not running", hint=Advice("run {} to start it", ("start", name))
        )


def nodetool_command(cluster: LocalCluster, name: str, *arguments: str) -> list[str]:
    """Return the command line that runs nodetool on a running node.

    Addresses are printed with their ports, because all nodes have the same IP address.
    """
    require_running(cluster, name)
    directory = cluster.directory
    logback = directory.path / "logback-nodetool.xml"
    if not logback.exists():
        write_private_file(logback, _SILENT_LOGBACK)
    java = Jvm.of(cluster).command(
        *java_tags(directory, NODETOOL),
        *FAST_START,
        "-Xmx128m",
        f"-Duser.home={directory.path}",  # for nodetool's history file
        f"-Dlogback.configurationFile={logback}",
        f"-Dcassandra.config={(directory.node(name) / 'cassandra.yaml').as_uri()}",
    )
    port = str(cluster.config.node(name).event_port)
    options = ["--host", HOST, "--port", port, *nodetool_login(directory.node(name))]
    return [*java, _NODETOOL_CLASS, *options, "--print-port", *arguments]


class Deadline:
    """A time limit that several nodetool runs can share. A timeout of None means no limit."""

    def __init__(self, timeout_s: float | None) -> None:
        self.timeout_s = math.inf if timeout_s is None else timeout_s
        self._due_s = time.monotonic() + self.timeout_s

    @property
    def has_passed(self) -> bool:
        """Whether the time is up."""
        return time.monotonic() >= self._due_s


def run_nodetool(
    cluster: LocalCluster,
    name: str,
    *arguments: str,
    deadline: Deadline,
    needs: Sequence[str],
    on_line: Callable[[str], None] = lambda line: None,
) -> list[str]:
    """Run nodetool and return its output lines.

    Raises `WaitTimeoutError` at the deadline, and `KvctlError` if nodetool fails. JMX calls have no
    timeout, so this also raises `ClusterUnreachableError` as soon as a node in `needs` is paused or
    exits.
    """
    action = f"`nodetool {arguments[0]}` on {name}"
    command = nodetool_command(cluster, name, *arguments)
    processes = node_processes(cluster.directory)
    lines: list[str] = []
    interruptions: list[KvctlError] = []
    finished = threading.Event()

    def watch(process: subprocess.Popen[str]) -> None:
        while not finished.wait(_WATCH_INTERVAL_S):
            try:
                for needed in needs:
                    _require_process(needed, processes.get(needed))
                if deadline.has_passed:
                    raise WaitTimeoutError(
                        f"timed out after {deadline.timeout_s:g}s waiting for {action}",
                        hint="the operation continues on the node; increase --timeout to wait "
                        "for it",
                    )
            except KvctlError as error:
                interruptions.append(error)
                process.kill()
                return

    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        threading.Thread(target=watch, args=(process,), daemon=True).start()
        try:
            for line in process.stdout or ():
                lines.append(line.rstrip())
                on_line(lines[-1])
            process.wait()
        finally:
            finished.set()
            process.kill()
    if process.returncode == 0:
        return lines
    if interruptions:
        raise interruptions[0]
    errors = [line for line in lines if line.startswith(("error: ", "nodetool: "))]
    reason = errors[0].partition(": ")[2] if errors else f"exit code {process.returncode}"
    raise KvctlError(
        f"{action} failed: {escape_unprintable(reason)}",
        hint=Advice("run {} for details", ("logs", name)),
    )
