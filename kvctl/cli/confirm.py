"""Confirmation prompts for commands that erase data."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

from kvctl.cli.context import Invocation
from kvctl.paths import DEFAULT_CLUSTER, cluster_directory, was_cluster_deleted


def can_confirm(run: Invocation) -> bool:
    """Return True if the user can see and answer a prompt, and nothing suggests a script.

    Use this in a command that proceeds when it cannot prompt, so that it never blocks a script.
    """
    if run.out.quiet or run.out.is_json or os.environ.get("CI"):
        return False
    return sys.stderr.isatty() and is_interactive(run)


def is_interactive(run: Invocation) -> bool:
    """Return True if the command runs in the foreground of a terminal."""
    if not (run.out.is_terminal and sys.stdin.isatty()):
        return False
    # A background job is suspended if it reads from its controlling terminal. `tcgetpgrp` fails for
    # any other terminal, which every process may read.
    with suppress(OSError):
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    return True


def _is_typed_at_prompt() -> bool:
    """Return True if the process leads the terminal's foreground process group.

    An interactive shell creates a group for each command, whereas a script's commands join the
    script's group. A session leader has no shell above it: `docker run -t IMAGE sh -c '...'`
    becomes one when `sh` replaces itself with its last command.
    """
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpid() != os.getsid(0)
    except OSError:
        return False


def confirm(run: Invocation, consequence: str) -> bool:
    """Warn of a consequence, and return True if the user types yes.

    If the user declines, this reports that the command is canceled, and the caller should exit with
    code 1.
    """
    run.out.warn(f"{consequence}; type yes to continue:")
    if sys.stdin.readline().strip().lower() == "yes":
        return True
    run.out.note("canceled; no changes were made")
    return False


def confirm_inferred_cluster(run: Invocation, action: str) -> bool:
    """Ask before erasing data in a cluster that the user may not have meant to select.

    Return True if the command may proceed. Once a cluster is deleted, repeating a command without
    `-c` selects the only remaining cluster. Scripts rely on that selection, so they get a warning
    instead of a prompt. `action` completes the message "about to ACTION cluster NAME".
    """
    name = run.pin_cluster()
    if name in (None, DEFAULT_CLUSTER) or not was_cluster_deleted():
        return True
    return _confirm_or_warn(run, action, name, can_ask=can_confirm(run))


def confirm_purge(run: Invocation) -> bool:
    """Like `confirm_inferred_cluster`, but also ask if `up` inferred the cluster too.

    A user who follows the quick start expects `up` to create a cluster and `down --purge` to delete
    that one. Scripts run the same two commands, so even on a terminal they only get a warning.
    """
    name = run.pin_cluster()
    if name is None or was_cluster_deleted() or not _was_inferred_by_up(name):
        return confirm_inferred_cluster(run, "delete")
    return _confirm_or_warn(run, "delete", name, can_ask=can_confirm(run) and _is_typed_at_prompt())


def _was_inferred_by_up(name: str) -> bool:
    return os.path.exists(cluster_directory(name).inferred_path)  # noqa: PTH110 - never raises


def _confirm_or_warn(run: Invocation, action: str, name: str, *, can_ask: bool) -> bool:
    consequence = f"about to {action} cluster {name!r}, which was selected as the only cluster"
    if can_ask:
        return confirm(run, consequence)
    run.out.warn(consequence, hint=f"add `-c {name}` or set KVCTL_CLUSTER to select it explicitly")
    return True


def inferred_ephemeral_cluster(run: Invocation) -> str | None:
    """Return the name of the selected cluster if it is ephemeral, so that `down` would delete it.

    Returns None for the default cluster, and for a cluster that the user selected explicitly.
    """
    from kvctl.cluster.home import Home  # noqa: PLC0415 - fast startup

    name = run.pin_cluster()
    if name in (None, DEFAULT_CLUSTER):
        return None
    is_ephemeral = any(cluster.name == name and cluster.ephemeral for cluster in Home().clusters())
    return name if is_ephemeral else None
