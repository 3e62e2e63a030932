"""What a node's log says about the node.

The log is the only source of a node's failure detector verdicts that needs neither JMX nor a JVM.
"""

import re
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from kvctl.engine.problems import Problem, ProblemKind
from kvctl.errors import HomeError
from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.settings import HEAP, heap_mb
from kvctl.text.escaping import escape_unprintable

_START_MARK = "INFO  kvctl: starting the node\n"
_KILL_MARK = "INFO  kvctl: killed the node\n"
_FATAL = re.compile(r"encountered during startup|Exiting (due to|forcefully)|^#  SIG|^Error")
_VERDICT = re.compile(r"Gossiper: InetAddress \S*:(\d+) is now (UP|DOWN)")
_PROBLEM = re.compile(r"\S+Z ERROR |Caused by: |Error|Exception|Terminating due to|Too small")
_SERVING = "Starting listening for CQL clients"
_KEYSPACE = re.compile(
    r"^(\d\S+Z) INFO +Keyspace: Creating replication strategy (\w+) .*ReplicationParams\{(.+?)\}",
    re.MULTILINE,
)
_LINE_CHARS_MAX = 300


class LoggedKeyspace(NamedTuple):
    """A keyspace's replication, which a node logs when it opens, creates or alters the keyspace."""

    at_ms: int
    name: str
    options: dict[str, str]
    """The `replication` option, as in CQL."""
    is_on_disk: bool
    """Whether the node has files of the keyspace, and has opened it since it last started fully."""


def mark_start(path: Path) -> None:
    """Append the line that separates a node's next run from its previous one."""
    _mark(path, _START_MARK)


def mark_killed(path: Path) -> None:
    """Record that `kvctl kill` ended a node's run."""
    _mark(path, _KILL_MARK)


def _mark(path: Path, text: str) -> None:
    stamp = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    try:
        with path.open("a") as log:
            log.write(f"{stamp} {text}")
    except OSError as error:
        raise HomeError(f"cannot write {path}: {error.strerror}") from error


def current_run(path: Path) -> str:
    """Return what has been logged since the process last started."""
    return _read(path).rpartition(_START_MARK)[2]


def _read(path: Path) -> str:
    try:
        return path.read_text("utf-8", "replace")
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def last_lines(path: Path, count: int) -> list[str]:
    """Return the last lines of the current run, without stack frames, safe for a terminal."""
    return _printable(current_run(path).splitlines())[-count:]


def failure_lines(path: Path, count: int = 2) -> list[str]:
    """Return the last errors of the current run, or its last lines if it logged no errors."""
    errors = [line for line in current_run(path).splitlines() if _PROBLEM.match(line)]
    return _printable(errors)[-count:] or last_lines(path, count)


def ran_out_of_memory(cluster: LocalCluster, name: str) -> bool:
    """Return True if a node's last run ended because its JVM had no memory left."""
    path = cluster.directory.log_path(name)
    return "OutOfMemoryError" in "".join(failure_lines(path, 1) + last_lines(path, 3))


def larger_heap(cluster: LocalCluster) -> str:
    """Return the argument of `kvctl config set` that doubles the heap."""
    return f"{HEAP}={2 * heap_mb(cluster.state.settings)}"


def cause_of_death(cluster: LocalCluster, name: str) -> list[Problem]:
    """Return why a node that was not stopped has no process, or nothing after `kvctl kill`."""
    log = current_run(cluster.directory.log_path(name))
    if log.endswith(_KILL_MARK):
        return []
    if ran_out_of_memory(cluster, name):
        return [ProblemKind.OUT_OF_MEMORY(name, larger_heap=larger_heap(cluster))]
    if fatal := _printable([line for line in log.splitlines() if _FATAL.search(line)]):
        return [ProblemKind.CRASHED(name, message=fatal[-1])]
    if "Announcing shutdown" in log:
        return [ProblemKind.SHUT_DOWN(name)]
    return [ProblemKind.KILLED_BY_OTHERS(name)]


def is_serving(cluster: LocalCluster, name: str) -> bool:
    """Return True if the node has started to accept clients in its current run."""
    return _SERVING in current_run(cluster.directory.log_path(name))


def has_joined_ring(cluster: LocalCluster, name: str) -> bool:
    """Return True if the node finished bootstrapping in its current or last run."""
    port = cluster.config.node(name).peer_port
    log = current_run(cluster.directory.log_path(name))
    return f":{port} state jump to NORMAL" in log or is_serving(cluster, name)


def has_seen_peer(cluster: LocalCluster, observer: str, peer_port: int) -> bool:
    """Return True if a node has learned of a peer through gossip in its current run."""
    return f":{peer_port} is now " in current_run(cluster.directory.log_path(observer))


def peer_verdicts(cluster: LocalCluster, observer: str) -> dict[str, bool]:
    """Return whether a running node considers each of its peers up."""
    latest = dict(_VERDICT.findall(current_run(cluster.directory.log_path(observer))))
    return {
        spec.name: latest.get(str(spec.peer_port)) == "UP"
        for spec in cluster.config.nodes
        if spec.name != observer
    }


def logged_keyspaces(cluster: LocalCluster, name: str) -> list[LoggedKeyspace]:
    """Return the replication settings that a node has used in all of its runs, oldest first."""
    log, data = _read(cluster.directory.log_path(name)), cluster.directory.node(name) / "data"
    last_full_start = log.rfind(_START_MARK, 0, max(log.rfind(_SERVING), 0))
    return [
        LoggedKeyspace(
            round(datetime.fromisoformat(match[1]).timestamp() * 1000),
            match[2],
            dict(re.findall(r"([^=, ]+)=([^,]*)", match[3])),
            match.start() > last_full_start and (data / match[2]).exists(),
        )
        for match in _KEYSPACE.finditer(log)
    ]


def _printable(lines: list[str]) -> list[str]:
    return [
        escape_unprintable(line[:_LINE_CHARS_MAX])
        for line in lines
        if line.strip() and not line.startswith("\t")
    ]
