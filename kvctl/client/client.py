"""The client: one request at a time, blocking, failures as exceptions.

What a caller may conclude from an exception is its type (`kvctl_node.errors`): `UnavailableError`
and `InvalidRequestError` (and their kin): definitely not applied; `IndeterminateError`: may have
been applied, now or later; `ClusterUnreachableError`: no node could be asked.

Retries happen below, within the timeout and under one request identity, so a put that succeeds was
applied once however many attempts it took. See `request` for the rules.

A client belongs to one thread: it has no lock, and its sockets live where they are used. In a
forked process it connects again. It reads `cluster.json` and the keys of its cluster, and opens its
first socket with its first request.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path
from typing import ParamSpec, SupportsIndex, TypeVar

from kvctl.client.batch import Batch, usual_in_flight
from kvctl.client.fork_safety import tell_of_fork
from kvctl.client.request import Page, Pending, Place
from kvctl.client.request_builder import RequestBuilder, as_bytes, wrong_type
from kvctl.client.request_loop import RequestLoop
from kvctl.client.results import GetResult, PutResult
from kvctl.client.scans import Scan, ScanGaps
from kvctl.client.sockets import NodeSockets
from kvctl.client.topology import ClusterMap, map_from_description
from kvctl.paths import open_cluster
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.protocol.client_messages import (
    ClientDescribe,
    ClientSetQuorum,
    ClientStatus,
    Description,
    StatusDone,
)
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.runtime.fd_limits import allow_open_files, client_files

DEFAULT_TIMEOUT_S = 5.0
SCAN_PAGE_KEYS = 500
_REQUESTS_WITHOUT_MAP = 3
"""From this many requests on a client is no one-shot, and a map pays."""

Options = ParamSpec("Options")
Asked = TypeVar("Asked", bound=Pending)


def connect(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = DEFAULT_TIMEOUT_S,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
) -> Client:
    """A client of a cluster on this machine; opens no socket yet.

    `cluster`: its name; None means `KVCTL_CLUSTER`, else the only one. `home`: where clusters are
    kept, by default `$KVCTL_HOME` or the platform's state directory. `timeout_s`: the budget of a
    request, retries included. `dc`: the data center that the client is in, whose nodes it prefers
    (default: the first). `level`: `local`, `quorum` or `each`, for requests that name none.
    `remember`: how many requests `Client.remembered` keeps. Raises `ClusterNotFoundError`,
    `ConfigError` or `InvalidRequestError`.
    """
    directory, config = open_cluster(cluster, home)
    client = Client(config, directory.keys, timeout_s=timeout_s, dc=dc, level=level)
    client.remember(remember)
    return client


class Client:
    """A blocking client; a context manager; not thread-safe."""

    def __init__(
        self,
        config: ClusterConfig,
        keys_dir: Path,
        *,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        dc: str | None = None,
        level: str | None = None,
    ) -> None:
        """`keys_dir` holds `client.key` and the nodes' public keys. Raises `ConfigError`,
        `OpenFilesError`."""
        allow_open_files(client_files(len(config.nodes)), f"a client for {len(config.nodes)} nodes")
        self.cluster = config.name
        """The cluster's name."""
        self._config = config
        self._loop = RequestLoop(config, NodeSockets(keys_dir), dc=dc)
        self._builder = RequestBuilder(config, self._loop, timeout_s, level)
        self._requests = 0
        tell_of_fork(self)

    def get(
        self,
        key: str | bytes,
        *,
        r: int | None = None,
        mode: str | None = None,
        repair: str = "async",
        via: str | None = None,
        timeout_s: float | None = None,
        explain: bool = False,
        level: str | None = None,
    ) -> GetResult:
        """All current versions of a key, from at least `r` replicas.

        `mode`: strict or sloppy; `repair`: `blocking` mends replicas that differ before it answers,
        so that reads are monotonic; `via`: ask exactly this node; `explain`: let the coordinator
        say what each replica answered; `level`: in which data centers a quorum is needed, in the
        place of `r`: `local`, `quorum` or `each`. Whatever is None is the cluster's default.
        Raises `UnavailableError`, `ClusterUnreachableError` or `InvalidRequestError`.
        """
        terms = self._builder.get_terms(r, mode, repair, via, timeout_s, explain, level)
        return self._ask(self._builder.get, key, terms).result()

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        w: int | None = None,
        mode: str | None = None,
        context: str | None = None,
        blind: bool = False,
        via: str | None = None,
        timeout_s: float | None = None,
        level: str | None = None,
    ) -> PutResult:
        """Write a value and wait until `w` replicas have stored it durably, or those of `level`.

        Without more it supersedes what a read quorum holds now. With `context`, from an earlier
        get or put of this key, it supersedes exactly what that one saw; with `blind` it supersedes
        nothing. Raises `UnavailableError` (not applied), `IndeterminateError` (may have been
        applied), `ClusterUnreachableError`, `InvalidRequestError` or `WrongContextError`.
        """
        terms = self._builder.put_terms(w, mode, context, blind, via, timeout_s, level)
        return self._ask(self._builder.put, key, value, terms).result()

    def delete(
        self,
        key: str | bytes,
        *,
        context: str | None = None,
        blind: bool = False,
        w: int | None = None,
        mode: str | None = None,
        via: str | None = None,
        timeout_s: float | None = None,
        level: str | None = None,
    ) -> PutResult:
        """Put a tombstone: the key reads as not found. Otherwise as `put`."""
        terms = self._builder.put_terms(w, mode, context, blind, via, timeout_s, level)
        return self._ask(self._builder.delete, key, terms).result()

    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: int | None = None,
        via: str | None = None,
        gaps: ScanGaps | None = None,
    ) -> Iterator[GetResult]:
        """All keys that begin with `prefix`, in the order of the ring, a page at a time.

        Not a snapshot: a key written meanwhile may or may not be seen. Deleted keys are left out.
        `keys_only` fetches no versions (`found` is True, `siblings` empty); `limit` is the most
        keys returned. `conflicts_only` keeps keys with several versions, as far as some replica
        holds them together already, and reads no others. Raises as `get`, at any page.

        Pass a `ScanGaps` as `gaps` to continue past token ranges that have no read quorum. The scan
        records those ranges there; their keys may be missing or stale.
        """
        if not isinstance(limit, SupportsIndex | None):
            raise wrong_type(limit, "limit must be an integer")
        if limit is not None and limit < 0:
            raise InvalidRequestError(f"limit must be a non-negative integer, not {limit}")
        self.check_replicas(r=r)  # refused now, not with the first key
        build = partial(
            self._builder.page,
            prefix=as_bytes(prefix, "prefix"),
            limit=max(1, min(limit or SCAN_PAGE_KEYS, SCAN_PAGE_KEYS)),
            keys_only=keys_only,
            conflicts_only=conflicts_only,
        )

        def read_page(place: Place, *, r: int | None, via: str | None, partial: bool) -> Page:
            return self._ask(build, place, r=r, via=via, partial=partial).result()

        scan = Scan(read_page, self._config, r=r, via=via, gaps=gaps)
        found = scan.conflicts(self.batch) if conflicts_only else scan.entries(keys_only=keys_only)
        return islice(found, limit and min(limit, sys.maxsize))

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        collect: bool = False,
        on_done: Callable[[Pending], None] | None = None,
    ) -> Batch:
        """A context manager that keeps up to `in_flight` requests going; see `Batch`.

        Without a number these are 256, or 20 for each node if that is more.
        `ordered`: never two requests of one key in flight. `on_done` is called with each request
        that is done; with `collect`, `Batch.completed` yields them instead.
        Learns the ring first, and raises nothing if it cannot.
        """
        self._loop.upkeep.begin()
        self._loop.upkeep.await_map()
        return Batch(
            self._loop,
            self._builder,
            self.usual_in_flight if in_flight is None else in_flight,
            ordered=ordered,
            collect=collect,
            on_done=on_done,
        )

    def check_replicas(self, *, r: int | None = None, w: int | None = None) -> None:
        """Raises `InvalidRequestError` now if requests with this `r` or `w` would."""
        self._builder.replicas("r", r)
        self._builder.replicas("w", w)

    @property
    def usual_in_flight(self) -> int:
        """How many requests a batch keeps going now if its caller names no number."""
        return usual_in_flight(len(self._loop.router.connections))

    def status(self, node: str, *, timeout_s: float | None = None) -> NodeSnapshot:
        """A node's snapshot of itself. Raises `UnavailableError` or `ClusterUnreachableError`."""
        question = self._builder.question
        reply = self._ask(question, Pending, ClientStatus(0), node, timeout_s).answered()
        assert isinstance(reply, StatusDone)
        return reply.snapshot

    def describe(self, *, via: str | None = None) -> ClusterMap:
        """Who the members are and who owns what, as one node knows it. Raises as `status`."""
        reply = self._ask(self._builder.question, Pending, ClientDescribe(0), via).answered()
        assert isinstance(reply, Description)
        return map_from_description(reply)

    def set_quorum(
        self, *, r: int, w: int, mode: str, nodes: Sequence[str] = ()
    ) -> tuple[str, ...]:
        """Change the defaults of the running nodes (all, or those named); who now uses them.

        Nodes that do not answer are left out of the result: they keep what they had. Live only:
        kvctl keeps the durable copy. Raises `InvalidRequestError` on numbers that contradict.
        """
        try:
            QuorumConfig(n=self._config.quorum.n, r=r, w=w, mode=mode).validate()
        except ConfigError as error:
            raise InvalidRequestError(error.message, hint=error.hint) from error
        request, question = ClientSetQuorum(0, r, w, mode), self._builder.question
        names = nodes or list(self._loop.router.connections)
        asked = {name: self._ask(question, Pending, request, name) for name in names}
        for pending in asked.values():
            pending.wait()
        return tuple(name for name, pending in asked.items() if pending.error is None)

    def remember(self, count: int) -> None:
        """Keep the last `count` requests from now on, with their values; 0: none."""
        self._loop.remembered = deque(maxlen=count) if count else None

    @property
    def remembered(self) -> tuple[Pending, ...]:
        """The last requests, oldest first, as many as `remember` asked for."""
        return tuple(self._loop.remembered or ())

    def number_next(self, number: int) -> None:
        """The next request is known to the nodes by this number, above all before it."""
        self._loop.number_next(number)

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._loop.closed

    def begin_anew(self) -> None:
        """Become another client, with connections of its own; done by itself in a forked child."""
        self._loop.begin_anew()
        self._builder.begin_anew()

    def close(self) -> None:
        """Close the sockets; idempotent. A client that is no longer referred to closes itself."""
        self._loop.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _ask(
        self,
        build: Callable[Options, Asked],
        *arguments: Options.args,
        **options: Options.kwargs,
    ) -> Asked:
        """Begin a request that somebody waits for. HOT PATH."""
        self._loop.catch_up(waits=True)
        pending = build(*arguments, **options)
        connections = self._loop.router.connections
        if pending.via is not None and str(pending.via) not in connections:
            if not isinstance(pending.via, str):
                raise wrong_type(pending.via, "via must be a node name")
            self._loop.renew_map()  # it may have joined since
            pending.restart_clock()
            if pending.via not in connections:
                raise InvalidRequestError(
                    f"unknown node {pending.via!r}",
                    hint=f"use one of these nodes: {', '.join(sorted(connections))}",
                )
        self._requests += 1
        if self._requests == _REQUESTS_WITHOUT_MAP:
            self._loop.upkeep.begin()
        self._loop.submit(pending)
        return pending
