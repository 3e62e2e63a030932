"""The polling loop with which commands wait for processes and nodes."""

import math
import time
from collections.abc import Callable, Iterator

_OVERRUN_S = 1.0


def poll(
    timeout_s: float,
    *,
    every_s: float,
    first_s: float = math.inf,
    monotonic: Callable[[], float] | None = None,
    sleep: Callable[[float], None] | None = None,
) -> Iterator[None]:
    """Yield every `every_s` seconds to drive a polling loop, ending with a yield at the timeout.

    With `first_s`, the interval starts at that value and grows to `every_s` as time passes, so that
    a short wait ends promptly. `monotonic` and `sleep` replace the system clock.

    A round that ends long after the timeout is repeated once, because the process may have been
    suspended after the round made its observation.
    """
    monotonic, sleep = monotonic or time.monotonic, sleep or time.sleep
    started_s = monotonic()
    deadline_s = started_s + timeout_s
    while True:
        round_s = monotonic()
        yield
        now_s = monotonic()
        if now_s >= deadline_s:
            if timeout_s and round_s < deadline_s < now_s - _OVERRUN_S:
                yield
            return
        sleep(min(every_s, max(first_s, (now_s - started_s) / 10)))
