"""The search for a version that exists only on the disks that are about to be discarded.

The records of all nodes are read side by side in token order, so memory use does not depend on the
amount of data. A key counts if the discarded copies change the result of merging the other copies.
That leaves out superseded versions, other attempts of the same request, and deletes or expired
values that hide nothing.

Under traffic, a node's page can predate a write, and the write can still be in flight. The running
nodes are therefore asked for the key again before it counts.
"""

import heapq
import time
from collections.abc import Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial, reduce
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.inspector import Inspector
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.repair_progress import INDICATOR_DELAY_S
from kvctl.processes.polling import poll
from kvctl_node.causality.dvvset import EMPTY_OBJECT, decode_object, merge_objects
from kvctl_node.causality.expiry import without_expired
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.inspect_messages import INSPECT_KEY, CopyRequest
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.damaged_store import DamagedStore

PAGE_TIMEOUT_S = 5.0
IN_FLIGHT_WAIT_S = 2.0
"""How long a running node's version may take to reach another node."""
_POLL_INTERVAL_S = 0.02


class Copy(NamedTuple):
    """One node's record of a key."""

    position: tuple[int, bytes]
    """The token range and the key."""
    node: str
    content: bytes
    recent: bytes = b""
    """The idempotency log, which the pages of a running node omit."""


class VersionSearch:
    """A comparison of the nodes' records. Those that are not `running` are read from disk."""

    def __init__(self, state: LockedState, running: Collection[str]) -> None:
        self._state = state
        self._running = running
        self.unreadable: set[str] = set()
        """The nodes whose files could not be opened."""

    def finds_unique(self, discarded: Sequence[str], remaining: Sequence[str]) -> bool:
        """Return True if `discarded` have a version that `remaining` neither hold nor supersede."""
        with ExitStack() as stack:
            streams = [
                stack.enter_context(closing(self._read(name))) for name in (*discarded, *remaining)
            ]
            nodes = stack.enter_context(AdminClient(self._state.directory, self._state.config))
            show = stack.enter_context(self._state.caller.progress(INDICATOR_DELAY_S))
            shown = None
            for (partition, _), copies in groupby(heapq.merge(*streams), attrgetter("position")):
                if partition != shown:
                    shown = partition
                    show("checking for last copies", partition / self._state.config.partitions)
                lost: list[Copy] = []
                kept: list[Copy] = []
                for copy in copies:
                    (lost if copy.node in discarded else kept).append(copy)
                if adds_version(lost, kept) and self._stays_unique(nodes, lost, kept, remaining):
                    return True
        return False

    def _stays_unique(
        self, nodes: AdminClient, lost: list[Copy], kept: list[Copy], remaining: Sequence[str]
    ) -> bool:
        position = lost[0].position
        requests = {name: CopyRequest(position[1]) for name in remaining if name in self._running}
        may_be_in_flight = requests and any(copy.node in self._running for copy in lost)
        for _ in poll(IN_FLIGHT_WAIT_S if may_be_in_flight else 0, every_s=_POLL_INTERVAL_S):
            current = {copy.node: copy for copy in kept}
            for name, answer in nodes.query(requests, INSPECT_KEY, may_refuse=True).items():
                if answer.content:
                    current[name] = Copy(position, name, answer.content, answer.recent)
            if not adds_version(lost, list(current.values())):
                return False
        return True

    def _read(self, name: str) -> Generator[Copy]:
        """Yield a node's readable records. If it stops reporting them, the rest come from disk."""
        position = (-1, b"")
        if name in self._running:
            with suppress(UnavailableError, UnsupportedError):
                for copy in self._request_pages(name):
                    position = copy.position
                    yield copy
                return
        try:
            with DamagedStore(self._state.directory.node(name)) as store:
                for partition, key, record in store.records():
                    if (partition, key) > position:
                        yield Copy((partition, key), name, record.content, record.recent)
        except OSError:
            self.unreadable.add(name)

    def _request_pages(self, name: str) -> Iterator[Copy]:
        config = self._state.config
        for page in Inspector(self._state.directory).records(config, name, b"", PAGE_TIMEOUT_S):
            for key, content in zip(page.keys, page.contents, strict=True):
                yield Copy((partition_of(key, config.partitions), key), name, content)


def adds_version(lost: Sequence[Copy], kept: Sequence[Copy]) -> bool:
    """Return True if a read of all copies of a key would change without the `lost` ones."""
    contents = [copy.content for copy in kept]
    if all(copy.content in contents for copy in lost):
        return False
    now_ms = time.time_ns() // 1_000_000
    return _visible_writes(kept, now_ms) != _visible_writes([*kept, *lost], now_ms)


def _visible_writes(copies: Sequence[Copy], now_ms: int) -> set[object]:
    """Merge copies, and identify the writes that a client would see."""
    requests = [entry for copy in copies for entry in decode_idempotency_log(copy.recent).applied]
    objects = (decode_object(copy.content) for copy in copies)
    merged = reduce(partial(merge_objects, requests=requests), objects, EMPTY_OBJECT)
    visible = without_expired(merged, now_ms)
    if visible.deleted:
        return set()
    # A retried request is one write, even if it was stored under several dots.
    return {
        (version.request if any(version.request) else version.dot, version.value)
        for version in visible.siblings
    }
