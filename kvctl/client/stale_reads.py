"""Stale reads: a get that has no read quorum falls back on what the reachable primaries hold.

This is the last resort of a get with `allow_stale`. The client does it, because only the client
knows that failover is exhausted. A coordinator on the minority side of a partition would answer
before the client had tried the majority.

The client asks each primary replica for its own record, with a strict get at R=1 that repairs
nothing, and merges the responses. The get succeeds only if that yields a live value. A tombstone or
a missing record does not prove that the key is absent, so the get then keeps its error.

The primaries are asked when the get has failed, or shortly before its deadline if it is still
waiting for an unresponsive node. Their responses are used only once the get has failed, so a get
that can reach a quorum within its timeout always does.
"""

from collections.abc import Callable, Iterable
from functools import reduce
from math import inf
from typing import Protocol

import msgspec

from kvctl.client.clock import ClientClock
from kvctl.client.environment import Environment
from kvctl.client.request import Pending, PendingGet, PendingRead
from kvctl.client.request_states import Event, State
from kvctl.client.results import GetResult
from kvctl.client.routing import Router
from kvctl.client.topology_refresh import TopologyRefresher
from kvctl_node.advice import Advice
from kvctl_node.causality.dvvset import EMPTY_OBJECT, decode_object, encode_object, merge_objects
from kvctl_node.config import ClusterConfig, QuorumMode
from kvctl_node.config.sections import permits_stale_read
from kvctl_node.errors import StoreError, UnavailableError
from kvctl_node.protocol.client_messages import ClientGet, GetDone, RepairMode

LEAD_SHARE = 0.2
"""The fraction of a get's timeout that is left when the primaries are asked, at the latest."""
REMAINING_WAIT_S = 0.25
"""How long a failed get waits for the remaining primaries once one of them has responded."""

_NO_VALUE = "; a stale read found no value on a reachable primary replica"


def is_last_resort(result: GetResult) -> bool:
    """Return whether a result is from a stale read, and not from a quorum with fallback nodes."""
    return result._is_last_resort


def describe_staleness(result: GetResult) -> str:
    """Return why a `possibly_stale` result has no quorum of primary replicas."""
    if not result.missing_primaries:
        return "its primary replicas responded, but not to each other"
    noun = "replica" if len(result.missing_primaries) == 1 else "replicas"
    return f"primary {noun} {', '.join(result.missing_primaries)} did not respond"


class _StaleRead(msgspec.Struct):
    """The state of one get's last resort."""

    error: StoreError | None = None
    """The error of the get, or None while it is still trying to reach a quorum."""
    reads: dict[str, PendingRead] = {}
    """The read of each primary replica. Empty until the topology is known."""

    @property
    def replies(self) -> list[GetDone]:
        return [read.reply for read in self.reads.values() if isinstance(read.reply, GetDone)]

    def is_complete(self, now: float) -> bool:
        """Return whether no further response is worth waiting for."""
        reads = self.reads.values()
        responded_at = min(
            (read.finished_at for read in reads if isinstance(read.reply, GetDone)), default=inf
        )
        return all(read.done for read in reads) or now >= responded_at + REMAINING_WAIT_S


class StaleReadLoop(Protocol):
    """The part of the request loop that `StaleReader` uses."""

    clock: ClientClock
    environment: Environment
    refresher: TopologyRefresher
    router: Router

    def send_read(self, request: ClientGet, node: str, now: float) -> PendingRead: ...

    def discard(self, reads: Iterable[PendingRead]) -> None: ...


class StaleReader:
    """Takes over the gets of one client that have no read quorum, and completes them."""

    def __init__(
        self,
        loop: StaleReadLoop,
        finish: Callable[[Pending, float], None],
        config: ClusterConfig,
        allow_stale: bool | None,
    ) -> None:
        """`finish` completes a request once its `reply` or `error` is set."""
        self._loop, self._finish, self._config = loop, finish, config
        self.allow_stale = allow_stale
        """The default for gets, or None to follow the cluster's setting."""
        self.option = "`allow_stale=True`"
        """The way in which the user turns on stale reads, which a hint recommends."""
        self.active: dict[PendingGet, _StaleRead] = {}
        """The gets whose last resort has begun."""

    def take_over(self, pending: Pending, error: StoreError, now: float) -> bool:
        """Adopt a request that is about to fail. Return False if it has no last resort.

        If a stale read would have helped, but was not asked for, `error` gets a hint.
        """
        if type(pending) is not PendingGet or type(error) is not UnavailableError:
            return False
        stale = self.active.get(pending)
        if stale is None:
            if not self._may_be_stale(pending):
                self._suggest_option(pending, error)
                return False
            stale = self._begin(pending, now)
        stale.error = stale.error or error
        pending.move(Event.NO_READ_QUORUM)
        if now >= pending.deadline:
            self._conclude(pending, stale, now)
        return True

    def on_sweep(self, in_flight: Iterable[Pending], now: float) -> None:
        """Begin the last resort of the gets that are about to time out, unless they are paced."""
        expiring = [
            get
            for get in in_flight
            if type(get) is PendingGet
            and get.deadline - now <= LEAD_SHARE * (get.deadline - get.started_at)
            and get not in self.active
            and get.state is not State.PACED
        ]
        for get in filter(self._may_be_stale, expiring):
            self._begin(get, now)

    def advance(self, now: float) -> None:
        """Ask the primaries once they are known, and complete the gets that have their answer."""
        for get, stale in list(self.active.items()):
            if not get.done and not stale.reads:
                described = self._loop.refresher.last_request
                if not self._knows_topology and described is not None and not described.done:
                    continue
                self._ask_primaries(get, stale, now)
            if not get.done and stale.error is not None and stale.is_complete(now):
                self._conclude(get, stale, now)
            if get.done:
                self._loop.discard(self.active.pop(get).reads.values())

    @property
    def _knows_topology(self) -> bool:
        return self._loop.router.topology is not None and self._loop.refresher.is_current

    def _suggest_option(self, get: PendingGet, error: StoreError) -> None:
        if get.has_stale_value and self._choice(get) is None and self._is_eligible(get):
            advice = (
                f"use {self.option} to accept a reachable replica's value, "
                "which may be outdated or deleted"
            )
            error.advice = Advice.join(error.advice, advice, separator=", or ")

    def _choice(self, get: PendingGet) -> bool | None:
        """Return the choice of the get or its client, or None if the cluster's setting applies."""
        return self.allow_stale if get.allow_stale is None else get.allow_stale

    def _current_config(self) -> ClusterConfig:
        config = self._loop.environment.transport.current_config()
        return config if config and config.cluster_id == self._config.cluster_id else self._config

    def _may_be_stale(self, get: PendingGet) -> bool:
        choice = self._choice(get)
        is_allowed = self._current_config().allow_stale if choice is None else choice
        return is_allowed and self._is_eligible(get)

    def _is_eligible(self, get: PendingGet) -> bool:
        """Return whether the get asks for no guarantee that a stale read would break."""
        request = get.request
        assert isinstance(request, ClientGet)
        if not get.is_movable or request.lists or request.repair == RepairMode.BLOCKING:
            return False
        # The file has a change first, and only the nodes have one from `Client.set_quorum`.
        config, topology = self._current_config(), self._loop.router.topology
        quorums = [config.quorum] if topology is None else [config.quorum, topology.quorum]
        return all(
            permits_stale_read(quorum, config.level, request.r, request.mode) for quorum in quorums
        )

    def _begin(self, get: PendingGet, now: float) -> _StaleRead:
        if not self._knows_topology:
            self._loop.refresher.refresh(now)
        stale = self.active[get] = _StaleRead()
        return stale

    def _ask_primaries(self, get: PendingGet, stale: _StaleRead, now: float) -> None:
        topology = self._loop.router.topology
        if topology is None or not self._is_eligible(get):
            return
        assert isinstance(get.request, ClientGet)
        # Nodes have already accepted the record's size, or the get would be waiting for room.
        request = msgspec.structs.replace(
            get.request,
            deadline_ms=int((get.deadline + self._loop.clock.ahead_s) * 1000),
            r=1,
            mode=int(QuorumMode.STRICT),
            repair=int(RepairMode.NONE),
            bytes_max=0,
        )
        primaries = topology.owners_of(get.key)
        stale.reads = {node: self._loop.send_read(request, node, now) for node in primaries}

    def _conclude(self, get: PendingGet, stale: _StaleRead, now: float) -> None:
        """Complete a failed get with the primaries' value, or else with its error."""
        assert stale.error is not None
        replies = stale.replies
        records = [decode_object(reply.content) for reply in replies if reply.content]
        merged = reduce(merge_objects, records) if records else EMPTY_OBJECT
        if not merged.versions:
            if stale.reads:
                stale.error.message += _NO_VALUE
            get.failure = stale.error
            self._finish(get, now)
            return
        replied = tuple(dict.fromkeys(node for reply in replies for node in reply.replied))
        get.missing_primaries = tuple(sorted(stale.reads.keys() - replied))
        get.reply = msgspec.structs.replace(
            replies[0],
            content=encode_object(merged),
            replied=replied,
            degraded=True,
        )
        self._finish(get, now)
