"""Scans for `AsyncClient`. `scans.ScanState` makes the decisions, and this module does the I/O."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import cast

from kvctl.client.request import Page, PendingGet, ScanCursor
from kvctl.client.results import GetResult
from kvctl.client.scans import PageQuery, PageSteps, ScanGaps, ScanState
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import StoreError


class AsyncScan(ScanState):
    """An asynchronous pass over the ring."""

    def __init__(
        self,
        read_page: Callable[[PageQuery], Awaitable[Page]],
        config: ClusterConfig,
        *,
        r: Quorum | None,
        via: str | None,
        gaps: ScanGaps | None,
    ) -> None:
        super().__init__(config, r=r, via=via, gaps=gaps)
        self._read_page = read_page

    async def results(
        self,
        limit: int | None,
        *,
        keys_only: bool,
        reread: Callable[[bytes, str | None], Awaitable[PendingGet]] | None,
    ) -> AsyncIterator[GetResult]:
        """Yield up to `limit` keys that are not deleted.

        If `reread` is given, yield only the keys that have siblings. `reread` is a function that
        reads one key through a given coordinator and returns the completed request.
        """
        cursor: ScanCursor | None = (0, b"")
        count = 0
        while cursor is not None and count != limit:
            page = await self._run(self._page(cursor, in_bulk=reread is None))
            cursor = page.following
            if reread is None:
                results = self._live_entries(page, keys_only=keys_only)
            else:
                keys = self._keys_to_reread(page)
                reads = await asyncio.gather(*(reread(key, self._via) for key in keys))
                results = self._confirmed_conflicts(page, dict(zip(keys, reads, strict=True)))
            for result in results:
                yield result
                count += 1
                if count == limit:
                    return

    async def _run(self, steps: PageSteps) -> Page:
        try:
            query = next(steps)
            while True:
                try:
                    page = await self._read_page(query)
                except StoreError as error:
                    query = steps.throw(error)
                else:
                    query = steps.send(page)
        except StopIteration as finished:
            return cast(Page, finished.value)
