"""The key count that INFO reports.

Only a scan can count the keys, but clients send INFO when they connect and monitors send it every
second. Unless it names the keyspace section, INFO therefore waits only briefly for a scan, and
otherwise gets the previous count. After a slow scan, the counter pauses, so that polling cannot
keep a large cluster busy.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from kvctl.client.request import Page, Pending, ScanCursor
from kvctl.client.results import GetResult
from kvctl.extensions.gateways.redis.read_modify_write import expiry_of

WAIT_S: Final = 0.25
"""The time from the start of a scan after which a plain INFO stops waiting for it."""
PAUSE_FACTOR: Final = 10
"""The pause after a scan that took longer than `WAIT_S`, as a multiple of its duration."""


@dataclass
class KeyCount:
    """What one scan has found."""

    started_s: float
    keys: int = 0
    expiring: int = 0
    expires_ms_total: int = 0


class KeyCounter:
    """Runs at most one scan at a time. Call `poll` in every iteration of the event loop."""

    def __init__(
        self,
        read_page: Callable[[ScanCursor, Callable[[Pending], None]], None],
        monotonic: Callable[[], float],
    ) -> None:
        self.latest: KeyCount | None = None
        """The result of the last scan that succeeded."""
        self._read_page, self._monotonic = read_page, monotonic
        self._running: KeyCount | None = None
        self._paused_until_s = monotonic()
        self._waiters: list[Callable[[], None]] = []
        self._patient_waiters: list[Callable[[], None]] = []

    def refresh(self, on_done: Callable[[], None], *, is_patient: bool) -> None:
        """Start a scan if one is due. Call `on_done` when it ends or has taken too long.

        With `is_patient`, a scan is always due and never takes too long.
        """
        now_s = self._monotonic()
        if self._running is None and (is_patient or now_s >= self._paused_until_s):
            self._running = KeyCount(now_s)
            self._read_page((0, b""), partial(self._on_page, self._running))
        (self._patient_waiters if is_patient else self._waiters).append(on_done)
        self.poll()

    def poll(self) -> None:
        """Call the waiting callbacks, unless a scan has only just started."""
        if not self._waiters:
            return
        if self._running is None or self._monotonic() >= self._running.started_s + WAIT_S:
            waiters, self._waiters = self._waiters, []
            for on_done in waiters:
                on_done()

    def _on_page(self, count: KeyCount, pending: Pending) -> None:
        if pending.error is None:
            page: Page = pending.result()
            count.keys += len(page.entries)
            for key, content in page.entries:
                if (expires_ms := expiry_of(GetResult(key, content, cluster_id=""))) is not None:
                    count.expiring += 1
                    count.expires_ms_total += expires_ms
            if page.following:
                self._read_page(page.following, partial(self._on_page, count))
                return
            self.latest, now_s = count, self._monotonic()
            if (duration_s := now_s - count.started_s) > WAIT_S:
                self._paused_until_s = now_s + PAUSE_FACTOR * duration_s
        self._waiters += self._patient_waiters
        self._running, self._patient_waiters = None, []
        self.poll()
