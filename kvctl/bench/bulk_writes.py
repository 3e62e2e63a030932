"""The writes before and after a measurement, which wait out a cluster's backpressure."""

import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence

from kvctl_node.errors import IndeterminateError, OverloadedError, StoreError

STALL_TIMEOUT_S = 5.0
"""How long writes are retried while none of them succeeds."""
_ROUND_KEYS = 2048
_PAUSE_S = 0.1
_RETRIED = (OverloadedError, IndeterminateError)
"""The errors that backpressure causes on a coordinator and on the other replicas, respectively."""


def write_all(
    keys: Iterable[bytes],
    write: Callable[[Sequence[bytes]], Mapping[bytes, StoreError]],
    *,
    retry: bool = True,
) -> StoreError | None:
    """Write the keys in rounds, and return an error if any of the writes failed for good.

    `write` writes the keys of one round, and returns the error of each one that failed.
    """
    queue = deque(keys)
    failure: StoreError | None = None
    progressed_at = time.monotonic()
    while queue:
        round_keys = [queue.popleft() for _ in range(min(_ROUND_KEYS, len(queue)))]
        errors = write(round_keys)
        if len(errors) < len(round_keys):
            progressed_at = time.monotonic()
        rejection: StoreError | None = None
        for key, error in errors.items():
            if retry and isinstance(error, _RETRIED):
                rejection = error
                queue.append(key)
            else:
                failure = failure or error
        if rejection is not None:
            if time.monotonic() - progressed_at >= STALL_TIMEOUT_S:
                return failure or rejection
            time.sleep(_PAUSE_S)
    return failure
