"""An event loop for tests whose outcome must not depend on the speed of the machine."""

import asyncio
import selectors
from collections.abc import Sequence


class StallingLoop(asyncio.SelectorEventLoop):
    """A loop on a simulated clock, whose waits last longer than requested by the given stalls."""

    def __init__(self, stalls_s: Sequence[float] = ()) -> None:
        self.now_s = 0.0
        stalls, selector = iter(stalls_s), selectors.SelectSelector()

        def wait(timeout: float | None = None) -> list[object]:
            self.now_s += timeout + next(stalls, 0.0) if timeout else 0.0
            return []

        selector.select = wait
        super().__init__(selector)

    def time(self) -> float:
        return self.now_s
