"""`kvctl get --wait`: poll a key until it exists."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import TYPE_CHECKING

from kvctl.cli.context import Invocation
from kvctl.cli.diagnosis import diagnose_unreachable
from kvctl.errors import ClusterNotFoundError, ClusterUnreachableError, WaitTimeoutError
from kvctl.paths import choose_cluster, cluster_directory
from kvctl.paths.lock import is_held
from kvctl.processes.polling import poll
from kvctl.terminal.output import escape_line
from kvctl.text.durations import format_duration
from kvctl_node.errors import StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.operations import GetOptions

    Connect = Callable[[], AbstractContextManager[KeyValueClient]]

POLL_INTERVAL_S = 0.05
LAST_READ_TIMEOUT_S = 1.0
"""The time that a read gets even if the wait is about to end."""
CREATION_GRACE_S = 3.0
"""The time that a concurrent `kvctl up` gets to start and to lock the new cluster's directory."""


def wait_for_key(
    run: Invocation,
    connect: Connect,
    key: bytes,
    options: GetOptions,
    wait_s: float,
) -> GetResult:
    """Return the first read that finds the key, and keep trying during an outage.

    Raises `WaitTimeoutError`, whose message distinguishes an absent key from a failed read, or
    `ClusterNotFoundError` if the cluster neither exists nor is being created.
    """
    deadline_s = time.monotonic() + wait_s
    try:
        outcome = _poll_key(run, connect, key, options, deadline_s)
    except ClusterNotFoundError:
        if not _wait_for_creation(run, wait_s):
            raise
        run.open_engine()  # The new cluster may use another engine.
        outcome = _poll_key(run, connect, key, options, deadline_s)
    if not isinstance(outcome, StoreError) and outcome.found:
        return outcome
    message = f"timed out after {format_duration(wait_s)} waiting for key '{escape_line(key)}'"
    if not isinstance(outcome, StoreError):
        raise WaitTimeoutError(f"{message}, which does not exist")
    if isinstance(outcome, ClusterUnreachableError):
        outcome = diagnose_unreachable(run.engine, outcome)
    raise WaitTimeoutError(
        f"{message}, which may exist but cannot be read: {outcome.message}", hint=outcome.advice
    ) from outcome


def _wait_for_creation(run: Invocation, wait_s: float) -> bool:
    """Return True once the cluster exists, or False if no command creates it in time."""
    grace_ends_s = time.monotonic() + CREATION_GRACE_S
    for _ in poll(wait_s, every_s=POLL_INTERVAL_S):
        directory = cluster_directory(choose_cluster(run.options.cluster))
        may_appear = time.monotonic() < grace_ends_s or is_held(directory.lock_path)
        if directory.exists():
            return True
        if not may_appear:
            break
    return False


def _poll_key(
    run: Invocation, connect: Connect, key: bytes, options: GetOptions, deadline_s: float
) -> GetResult | StoreError:
    """Read until the key is found or the deadline passes, and return the last outcome.

    An unreachable cluster gets a new client, because it may have been deleted and recreated.
    Raises `ClusterNotFoundError` only if the cluster is missing at the first attempt.
    """
    run.pin_cluster()  # Otherwise, a deletion could select another cluster.
    outcome: GetResult | StoreError | None = None
    client: KeyValueClient | None = None
    with ExitStack() as stack:
        for _ in poll(deadline_s - time.monotonic(), every_s=POLL_INTERVAL_S):
            left_s = max(LAST_READ_TIMEOUT_S, deadline_s - time.monotonic())
            limited: GetOptions = {**options, "timeout_s": min(run.request_timeout_s, left_s)}
            try:
                client = client or stack.enter_context(connect())
                outcome = client.get(key, **limited)
                if outcome.found:
                    break
            except (ClusterUnreachableError, ClusterNotFoundError) as error:
                if outcome is None and isinstance(error, ClusterNotFoundError):
                    raise
                stack.close()
                outcome, client = error, None
            except UnavailableError as error:
                outcome = error
    assert outcome is not None
    return outcome
