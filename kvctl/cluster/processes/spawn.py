"""Starting node and background processes, and reading why a node exited.

A node runs as `python -m kvctl_node` in its own session, so it receives no signals from the
terminal and outlives the command that started it. `-P` keeps the working directory, which is the
cluster directory, off the module path. `readiness` waits until the node is serving.
"""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
from pathlib import Path

import msgspec

from kvctl.cluster.processes.discovery import (
    DEFERRED_MODULE,
    NODE_MODULE,
    ProcessIdentity,
    adopt,
    deferred_arguments,
    end_processes,
    start_time_s,
)
from kvctl.cluster.processes.version_skew import THIS
from kvctl.cluster.state.registry import NodeRun
from kvctl.errors import NodeStartError
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl_node.config.node_layout import EXIT_FILE, EXIT_ROOM_FILE, ExitRecord, read_exit_record

_LAST_WORDS_CHARS = 400
_HINT = "hint: "


def spawn_node(
    directory: ClusterDirectory, name: str, cluster_id: str, known: NodeRun
) -> ProcessIdentity:
    """Start a node's process, and pass it the generation and actor epoch from `node_run`.

    Raises `NodeStartError` if the process cannot be started.
    """
    make_private_directory(directory.node(name))
    _put_note_aside(directory, name)
    nonce = secrets.token_hex(16)
    arguments = [
        *("--directory", str(directory.path)),
        *("--name", name),
        *("--nonce", nonce),
        *("--cluster-id", cluster_id),
        *THIS.arguments,
        *("--known-generation", str(known.generation)),
        *("--known-actor-epoch", str(known.actor_epoch)),
    ]
    pid = spawn_detached(
        NODE_MODULE,
        arguments,
        working_directory=directory.path,
        stderr_path=directory.stderr_path(name),
        what=name,
    )
    return ProcessIdentity(pid, start_time_s(pid), nonce)


def _put_note_aside(directory: ClusterDirectory, name: str) -> None:
    """Rename the last exit record to reserve its space for the next one, in case the disk fills."""
    record_path = directory.node(name) / EXIT_FILE
    try:
        record_path.replace(record_path.with_name(EXIT_ROOM_FILE))
    except FileNotFoundError:
        return
    except OSError as error:
        raise NodeStartError(
            f"{name} cannot write to its data directory {record_path.parent}: {error.strerror}",
            hint="make the directory writable, then start the node again; its data is intact",
        ) from error


def spawn_deferred(directory: ClusterDirectory, what: str, *options: str, due_ms: int = 0) -> str:
    """Start a background process (`kvctl.deferred`) for the cluster, and return its nonce."""
    nonce = secrets.token_hex(16)
    arguments = ["--directory", str(directory.path), "--nonce", nonce, "--due-ms", str(due_ms)]
    _start_deferred(directory, what, [*arguments, *options])
    return nonce


def _start_deferred(directory: ClusterDirectory, what: str, arguments: list[str]) -> None:
    spawn_detached(
        DEFERRED_MODULE,
        arguments,
        working_directory=Path("/"),  # so that it does not keep a deleted directory open
        stderr_path=directory.path / f"deferred-{what}.log",
        what="a background process",
    )


def replace_deferred(directory: ClusterDirectory) -> None:
    """Restart an earlier release's background processes with the same arguments.

    That release is about to be locked out of the cluster. Raises `NodeStartError`.
    """
    earlier = deferred_arguments(directory.path)
    others = {
        identity: arguments
        for identity, arguments in earlier.items()
        if identity.pid != os.getpid()
    }
    end_processes(list(others))
    for arguments in others.values():
        if "worker" not in arguments:  # the autoscaler's watcher starts its own worker
            _start_deferred(directory, "gateway" if "--gateway" in arguments else "anew", arguments)


def see_members_through(directory: ClusterDirectory) -> None:
    """Start a process that waits for a membership change and stops the decommissioned nodes."""
    spawn_deferred(directory, "members", "--see-members-through")


def start_autoscaling(directory: ClusterDirectory) -> None:
    """Start the processes of `kvctl.autoscaler`. Raises `NodeStartError`."""
    spawn_deferred(directory, "autoscale", "--autoscale", "watcher")


def spawn_detached(
    module: str, arguments: list[str], *, working_directory: Path, stderr_path: Path, what: str
) -> int:
    """Run a Python module in its own session, and return the pid. Raises `NodeStartError`."""
    try:
        # The file is truncated at every start. It holds only output that bypassed logging, so it
        # stays small.
        with stderr_path.open("wb") as stderr:
            child = subprocess.Popen(
                [sys.executable, "-P", "-m", module, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=stderr,
                cwd=working_directory,
                start_new_session=True,
            )
    except OSError as error:
        raise NodeStartError(f"cannot start {what}: {error.strerror}") from error
    adopt(child)
    child.returncode = 0  # `reap` waits for it; this suppresses Popen's ResourceWarning
    return child.pid


def last_words(directory: ClusterDirectory, name: str, nonce: str = "") -> ExitRecord:
    """Return a node's own account of why it exited, with an empty message if it left none.

    This uses `exit.json`, which must match `nonce` if one is given. It falls back to the last
    message and hint in the node's standard error.
    """
    record = read_exit_record(directory.node(name), nonce)
    if record is not None and record.message:
        hint = record.hint.replace("kvctl wipe NODE", f"kvctl wipe {name}")
        return msgspec.structs.replace(record, hint=hint)
    try:
        lines = directory.stderr_path(name).read_text(errors="replace").strip().splitlines()
    except OSError:
        lines = []
    has_hint = len(lines) > 1 and lines[-1].startswith(_HINT)
    hint = lines.pop().removeprefix(_HINT) if has_hint else ""
    return ExitRecord(code=0, message="".join(lines[-1:])[:_LAST_WORDS_CHARS], hint=hint)
