"""The time by which a load decides that a record has expired.

It must be the clock that the store itself uses. An earlier one would replace a key's value with a
record that is already invisible, and a later one would skip live records.
"""

import math
import time
from typing import TYPE_CHECKING

from kvctl.client.client import Client, request_cluster_time
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import BatchClient

REFRESH_S = 1.0
"""How long a load relies on the cluster time that a node has reported."""


class StoreClock:
    """The cluster time of the built-in engine, or this machine's time for any other store."""

    def __init__(self, client: BatchClient) -> None:
        self._client = client
        self._monotonic = time.monotonic
        self._ahead_s: float | None = None
        """The offset of the cluster time from the monotonic clock, once a node has reported it."""
        self._refresh_at = -math.inf

    def now_ms(self) -> float:
        """Return the Unix time. Raise `StoreError` if no node has ever reported it."""
        if not isinstance(self._client, Client):
            return time.time() * 1000
        if self._monotonic() >= self._refresh_at:
            self._refresh(self._client)
        assert self._ahead_s is not None
        return (self._monotonic() + self._ahead_s) * 1000

    def _refresh(self, client: Client) -> None:
        request = request_cluster_time(client)
        self._monotonic = request.driver.monotonic
        try:
            self._ahead_s = request.result() / 1000 - request.finished_at
        except StoreError:
            if self._ahead_s is None:
                raise
            # The last offset still serves, and the writes show whether this is an outage.
        self._refresh_at = request.finished_at + REFRESH_S
