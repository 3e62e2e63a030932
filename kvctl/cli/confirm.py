"""The guards of commands that erase data."""

import os
import sys
from contextlib import suppress

from kvctl.cli.context import Invocation
from kvctl.paths import DEFAULT_CLUSTER
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError


def can_confirm(run: Invocation) -> bool:
    """Return True if the user can see and answer a prompt, and has not asked for silence."""
    if run.out.quiet or run.out.is_json or os.environ.get("CI"):
        return False
    if not (run.out.is_terminal and sys.stderr.isatty() and sys.stdin.isatty()):
        return False
    # A background job is suspended if it reads from its controlling terminal. `tcgetpgrp` fails for
    # any other terminal, which every process may read.
    with suppress(OSError):
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    return True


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


def require_named_cluster(run: Invocation, command: str, *operands: str) -> None:
    """Raise `InvalidRequestError` if the cluster was inferred and is not `default`.

    Call this before a command erases a whole cluster. The hint repeats `command` with `-c`.
    """
    name = run.pin_cluster()
    if name is not None and name != DEFAULT_CLUSTER:
        rerun = run.suggest(command, *operands)
        raise InvalidRequestError(
            f"no cluster specified, and this command would erase all data in {name!r}",
            hint=Advice("run {} if you mean that cluster", ("-c", name, *rerun)),
        )


def require_name_if_ephemeral(run: Invocation, command: str) -> None:
    """Like `require_named_cluster`, for a command that deletes only an ephemeral cluster."""
    from kvctl.cluster.home import Home  # noqa: PLC0415 - fast startup

    name = run.pin_cluster()
    if name in (None, DEFAULT_CLUSTER):
        return
    if any(cluster.name == name and cluster.ephemeral for cluster in Home().clusters()):
        require_named_cluster(run, command)
