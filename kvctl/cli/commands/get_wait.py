"""`kvctl get --wait`: poll a key until it exists."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import TYPE_CHECKING

from kvctl.cli.context import Invocation
from kvctl.cli.diagnosis import diagnose_unreachable
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.processes.polling import poll
from kvctl.terminal.output import escape_line
from kvctl.text.durations import format_duration
from kvctl_node.errors import StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.operations import GetOptions

POLL_INTERVAL_S = 0.05
LAST_READ_TIMEOUT_S = 1.0
"""The time that a read gets even if the wait is about to end."""


def wait_for_key(
    run: Invocation,
    connect: Callable[[], AbstractContextManager[KeyValueClient]],
    key: bytes,
    options: GetOptions,
    wait_s: float,
) -> GetResult:
    """Return the first read that finds the key, and keep trying during an outage.

    `connect` is retried too, because it fails while a Cassandra cluster is down. Raises
    `WaitTimeoutError`, whose message distinguishes an absent key from a failed read.
    """
    deadline_s = time.monotonic() + wait_s
    failure: StoreError | None = None
    client: KeyValueClient | None = None
    with ExitStack() as stack:
        for _ in poll(wait_s, every_s=POLL_INTERVAL_S):
            left_s = max(LAST_READ_TIMEOUT_S, deadline_s - time.monotonic())
            limited: GetOptions = {**options, "timeout_s": min(run.request_timeout_s, left_s)}
            try:
                client = client or stack.enter_context(connect())
                result = client.get(key, **limited)
            except (UnavailableError, ClusterUnreachableError) as error:
                failure = error
                continue
            if result.found:
                return result
            failure = None
    message = f"timed out after {format_duration(wait_s)} waiting for key '{escape_line(key)}'"
    if failure is None:
        raise WaitTimeoutError(f"{message}, which does not exist")
    if isinstance(failure, ClusterUnreachableError):
        failure = diagnose_unreachable(run.engine, failure)
    raise WaitTimeoutError(
        f"{message}, which may exist but cannot be read: {failure.message}", hint=failure.hint
    ) from failure
