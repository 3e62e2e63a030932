"""Confirmation prompts for commands that erase data."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

from kvctl.cli.context import Invocation
from kvctl.paths import DEFAULT_CLUSTER, was_cluster_deleted


def can_confirm(run: Invocation) -> bool:
    """Return True if the user can see and answer a prompt, and nothing suggests a script.

    Use this for a command that goes on without the prompt, so that a script never waits for it.
    """
    if run.out.quiet or run.out.is_json or os.environ.get("CI"):
        return False
    return sys.stderr.isatty() and is_interactive(run)


def is_interactive(run: Invocation) -> bool:
    """Return True if the command runs in the foreground of a terminal."""
    if not (run.out.is_terminal and sys.stdin.isatty()):
        return False
    with suppress(OSError):  # This is not the controlling terminal, so any process may read it.
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()  # A background job would stop.
    return True


def confirm(run: Invocation, consequence: str) -> bool:
    """Warn of a consequence, and return True if the user types yes.

    If the user declines, this reports that the command is canceled. Exit with code 1 then.
    """
    run.out.warn(f"{consequence}; type yes to continue:")
    if sys.stdin.readline().strip().lower() == "yes":
        return True
    run.out.note("canceled; no changes were made")
    return False


def confirm_inferred_cluster(run: Invocation, action: str) -> bool:
    """Return True if a command may erase data, in a cluster that the user may not have meant.

    Once a cluster is deleted, a repeated command selects the only remaining one. Scripts rely on
    that selection, so they only get a warning. `action` precedes "cluster NAME".
    """
    name = run.pin_cluster()
    if name in (None, DEFAULT_CLUSTER) or not was_cluster_deleted():
        return True
    consequence = f"about to {action} cluster {name!r}, which was selected as the only cluster"
    if can_confirm(run):
        return confirm(run, consequence)
    run.out.warn(consequence, hint=f"add `-c {name}` or set KVCTL_CLUSTER to select it explicitly")
    return True


def inferred_ephemeral_cluster(run: Invocation) -> str | None:
    """Return the cluster that `down` would delete, if the user may not have meant it."""
    from kvctl.cluster.home import Home  # noqa: PLC0415 - fast startup

    name = run.pin_cluster()
    clusters = () if name in (None, DEFAULT_CLUSTER) else Home().clusters()
    return name if any(cluster.ephemeral for cluster in clusters if cluster.name == name) else None
