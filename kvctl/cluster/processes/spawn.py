"""Starting node and background processes, and reading why a node exited.

A node runs as `python -m kvctl_node` in its own session, so it receives no signals from the
terminal and outlives the command that started it. `-P` keeps the working directory, which is the
cluster directory, off the module path. `readiness` waits until the node is serving.

On Linux, several nodes are forked together from `kvctl_node.launcher`, with the same command lines.
"""

import ctypes
import json
import os
import secrets
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from kvctl.cluster.processes.version_skew import RELEASE_ARGUMENTS
from kvctl.cluster.state.process_registry import NodeRun
from kvctl.errors import NodeStartError
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl.processes.detach import start_session
from kvctl.processes.discovery import (
    DEFERRED_MODULE,
    NODE_MODULE,
    ProcessIdentity,
    background_arguments,
    start_time_s,
    terminate_processes,
    track_child,
)
from kvctl_node.config.node_layout import EXIT_FILE, EXIT_RESERVE_FILE, ExitRecord, read_exit_record
from kvctl_node.config.permissions import hint_if_denied

FORKED_NODES_MIN = 3
"""The smallest number of nodes to fork. Forking saves each node the cost of its imports."""
_LAUNCHER_MODULE = "kvctl_node.launcher"
_LAUNCHER_TIMEOUT_S = 120.0
_PR_SET_CHILD_SUBREAPER, _PR_GET_CHILD_SUBREAPER = 36, 37
_EXIT_MESSAGE_CHARS_MAX = 400
_HINT_PREFIX = "hint: "


def spawn_node(
    directory: ClusterDirectory, name: str, cluster_id: str, node_run: NodeRun
) -> ProcessIdentity:
    """Start a node's process, and pass it the generation and actor epoch from `node_run`.

    Raises `NodeStartError` if the process cannot be started.
    """
    nonce, arguments = _prepare_node(directory, name, cluster_id, node_run)
    pid = spawn_detached(
        NODE_MODULE,
        arguments,
        working_directory=directory.path,
        stderr_path=directory.stderr_path(name),
        description=name,
    )
    return ProcessIdentity(pid, start_time_s(pid), nonce)


def fork_nodes(
    directory: ClusterDirectory, cluster_id: str, node_runs: Mapping[str, NodeRun]
) -> dict[str, ProcessIdentity]:
    """Start nodes through the launcher if that is faster, and return the nodes that it started.

    The caller starts the rest with `spawn_node`, which reports whatever made the launcher fail.
    Raises `NodeStartError`.
    """
    if sys.platform != "linux" or len(node_runs) < FORKED_NODES_MIN:
        return {}
    nonces, requests = {}, []
    for name, node_run in node_runs.items():
        nonces[name], arguments = _prepare_node(directory, name, cluster_id, node_run)
        requests.append((name, str(directory.stderr_path(name)), _command(NODE_MODULE, arguments)))
    padding = "-" * max(len(os.fsencode(" ".join(command))) for *_, command in requests)
    try:
        with _adopting_orphans():
            launcher = subprocess.run(
                _command(_LAUNCHER_MODULE, [str(directory.path), padding]),
                input=json.dumps(requests),
                capture_output=True,
                text=True,
                errors="replace",
                cwd=directory.path,
                start_new_session=True,
                timeout=_LAUNCHER_TIMEOUT_S,
                check=False,
            )
    except OSError:
        return {}
    except subprocess.TimeoutExpired as error:
        raise NodeStartError(
            f"the node processes did not start within {_LAUNCHER_TIMEOUT_S:g} s",
            hint="check the load on this machine, then run the command again",
        ) from error
    started = {
        name: ProcessIdentity(int(pid), start_time_s(int(pid)), nonces[name])
        for name, _, pid in (line.partition(" ") for line in launcher.stdout.splitlines())
        if name in nonces
    }
    for identity in started.values():
        track_child(identity.pid)
    return started


@contextmanager
def _adopting_orphans() -> Iterator[None]:
    """Become the parent of the launcher's nodes when it exits, as if they had been spawned.

    Otherwise, a node that is killed remains a zombie until init reaps it, which the first process
    of a container may never do. If the system refuses, the nodes still work.
    """
    prctl, is_subreaper = ctypes.CDLL(None).prctl, ctypes.c_int()
    prctl(_PR_GET_CHILD_SUBREAPER, ctypes.byref(is_subreaper))
    if is_subreaper.value:
        yield
        return
    prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
    try:
        yield
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(0))


def _command(module: str, arguments: list[str]) -> list[str]:
    return [sys.executable, "-P", "-m", module, *arguments]


def _prepare_node(
    directory: ClusterDirectory, name: str, cluster_id: str, node_run: NodeRun
) -> tuple[str, list[str]]:
    """Prepare a node's directory for a start, and return the nonce and the node's arguments."""
    make_private_directory(directory.node(name))
    _recycle_exit_record(directory, name)
    nonce = secrets.token_hex(16)
    return nonce, [
        *("--directory", str(directory.path)),
        *("--name", name),
        *("--nonce", nonce),
        *("--cluster-id", cluster_id),
        *RELEASE_ARGUMENTS,
        *("--known-generation", str(node_run.generation)),
        *("--known-actor-epoch", str(node_run.actor_epoch)),
    ]


def _recycle_exit_record(directory: ClusterDirectory, name: str) -> None:
    """Rename the last exit record so that its disk space is reserved for the next one.

    The node can then record why it exited even if the disk is full.
    """
    record_path = directory.node(name) / EXIT_FILE
    try:
        record_path.replace(record_path.with_name(EXIT_RESERVE_FILE))
    except FileNotFoundError:
        return
    except OSError as error:
        raise NodeStartError(
            f"{name} cannot write to its data directory {record_path.parent}: {error.strerror}",
            hint="make the directory writable, then start the node again; its data is intact",
        ) from error


def spawn_background(
    directory: ClusterDirectory, log_name: str, *options: str, due_ms: int = 0
) -> str:
    """Start a background process (`kvctl.deferred`) for the cluster, and return its nonce."""
    nonce = secrets.token_hex(16)
    arguments = ["--directory", str(directory.path), "--nonce", nonce, "--due-ms", str(due_ms)]
    _start_background(directory, log_name, [*arguments, *options])
    return nonce


def _start_background(directory: ClusterDirectory, log_name: str, arguments: list[str]) -> None:
    spawn_detached(
        DEFERRED_MODULE,
        arguments,
        working_directory=Path("/"),  # so that it does not keep a deleted directory open
        stderr_path=directory.background_log_path(log_name),
        description="a background process",
    )


def restart_background_processes(directory: ClusterDirectory) -> None:
    """Restart another release's background processes with the same arguments.

    Raises `NodeStartError`.
    """
    earlier = background_arguments(directory.path)
    others = {
        identity: arguments
        for identity, arguments in earlier.items()
        if identity.pid != os.getpid()
    }
    terminate_processes(list(others))
    for arguments in others.values():
        if "worker" not in arguments:  # the autoscaler's watcher starts its own worker
            log_name = next((kind.sidecar for kind in GATEWAYS if kind.flag in arguments), "anew")
            _start_background(directory, log_name, arguments)


def spawn_membership_finalizer(directory: ClusterDirectory) -> None:
    """Start a process that waits for a membership change and stops the decommissioned nodes."""
    spawn_background(directory, "members", "--see-members-through")


def start_autoscaling(directory: ClusterDirectory) -> None:
    """Start the processes of `kvctl.extensions.autoscaler`. Raises `NodeStartError`."""
    spawn_background(directory, "autoscale", "--autoscale", "watcher")


def spawn_detached(
    module: str,
    arguments: list[str],
    *,
    working_directory: Path,
    stderr_path: Path,
    description: str,
) -> int:
    """Run a Python module in its own session, and return the pid. Raises `NodeStartError`."""
    try:
        # The file is truncated at every start. It holds only output that bypassed logging, so it
        # stays small.
        with stderr_path.open("wb") as stderr:
            return start_session(_command(module, arguments), working_directory, stderr=stderr).pid
    except OSError as error:
        if error.filename == str(stderr_path):
            raise NodeStartError(
                f"cannot start {description}: {error.strerror}: {stderr_path}",
                hint_if_denied(error, stderr_path),
            ) from error
        raise NodeStartError(f"cannot start {description}: {error.strerror}") from error


def read_exit_reason(directory: ClusterDirectory, name: str, nonce: str = "") -> ExitRecord:
    """Return a node's own account of why it exited, with an empty message if it left none.

    This uses `exit.json`, which must match `nonce` if one is given. It falls back to the last
    message and hint in the node's standard error.
    """
    record = read_exit_record(directory.node(name), nonce)
    if record is not None and record.message:
        return record
    try:
        lines = directory.stderr_path(name).read_text(errors="replace").strip().splitlines()
    except OSError:
        lines = []
    has_hint = len(lines) > 1 and lines[-1].startswith(_HINT_PREFIX)
    hint = lines.pop().removeprefix(_HINT_PREFIX) if has_hint else ""
    return ExitRecord(code=0, message="".join(lines[-1:])[:_EXIT_MESSAGE_CHARS_MAX], hint=hint)
