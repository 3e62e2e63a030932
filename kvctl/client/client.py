"""The blocking client, which sends one request at a time and raises an exception on failure.

Retries happen in `request_loop`, within the timeout and under a single request ID, so replicas
treat all attempts of a put as one write. `outcome` has the rules for deriving a request's outcome
from its attempts.

A client reads its cluster's `cluster.json` and CURVE keys, and opens its first socket on its first
request. It has no lock, and its sockets must stay in the thread that uses them.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, SupportsIndex

from kvctl.client.arguments import as_bytes, check_count
from kvctl.client.contract import KeyValueClient
from kvctl.client.environment import Environment
from kvctl.client.fork_safety import register_for_fork
from kvctl.client.operations import (
    AnyOptions,
    Operation,
    check_allow_stale,
    reject_allow_stale,
    wrong_type_error,
)
from kvctl.client.request import Pending, PendingPage, PendingTime
from kvctl.client.request_builder import RequestBuilder
from kvctl.client.request_loop import RequestLoop
from kvctl.client.results import GetResult
from kvctl.client.stale_reads import StaleReader
from kvctl.client.thread_slot import ThreadSlot
from kvctl.client.topology import ClusterMap, decode_topology
from kvctl.paths import open_cluster
from kvctl.paths.fixture_guard import GuardedClient
from kvctl.paths.selection import default_location
from kvctl.text.node_names import sort_names, summarize_list
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import ConsistencyLevel, Quorum
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.protocol.client_messages import (
    ClientDescribe,
    ClientSetQuorum,
    ClientStatus,
    Description,
    StatusDone,
)
from kvctl_node.protocol.status import NodeSnapshot

if TYPE_CHECKING:
    from kvctl.client.batch import Batch
    from kvctl.client.scans import PageQuery, ScanGaps

DEFAULT_TIMEOUT_S = 5.0
_REQUESTS_BEFORE_TOPOLOGY = 3
"""A client that sends this many requests is long-lived enough to benefit from the topology."""


simulated_connect: ThreadSlot[Callable[..., Client]] = ThreadSlot()
"""Inside `kvctl.simulate`, the factory to which `connect` passes the client's options."""


def connect(
    cluster: str | None = None,
    *,
    home: Path | None = None,
    timeout_s: float = DEFAULT_TIMEOUT_S,
    dc: str | None = None,
    level: str | None = None,
    remember: int = 0,
    allow_stale: bool | None = None,
) -> Client:
    """Create a client for a cluster on this host. No connection is made until the first request.

    Args:
        cluster: The cluster's name. Defaults to `$KVCTL_CLUSTER`, then to the only existing
            cluster, then to the cluster named `default`.
        home: The directory that holds the clusters. Defaults to `$KVCTL_HOME`, then to the
            platform's state directory.
        timeout_s: Default timeout of a request in seconds, including retries. Must be between
            1 millisecond and 1 day.
        dc: The client's data center, whose nodes it prefers. Defaults to the first one.
        level: Default consistency level: `"local"`, `"quorum"` or `"each"`. Defaults to the
            cluster's setting, and has no effect in a single-data-center cluster.
        remember: Number of recent requests to keep in `Client.remembered`.
        allow_stale: Default for that option of `get`, which accepts a possibly stale value if there
            is no read quorum. Defaults to the cluster's setting.

    Returns:
        A `Client`. Close it, or use it as a context manager.

    Raises:
        `ClusterNotFoundError`: The cluster does not exist, or no cluster was named and the choice
            is ambiguous.
        `ConfigError`: The cluster's name, configuration or client key is invalid or unreadable.
        `InvalidRequestError`: `timeout_s`, `dc`, `level` or `allow_stale` is invalid.
        `OpenFilesError`: The hard limit on open files leaves no room for a connection. The soft
            limit is raised as needed.
        `KvctlError`: A newer release of kvctl wrote the cluster's directory.
    """
    location = None
    if (create := simulated_connect.get()) is None:
        directory, config = open_cluster(cluster, home)
        location = default_location(home, directory.name)
        create = partial(Client, config, directory.keys)
    client = create(timeout_s=timeout_s, dc=dc, level=level, allow_stale=allow_stale)
    client._default_location = location
    client.remember(remember)
    return client


class BaseClient(GuardedClient):
    """The state and the non-blocking methods that `Client` and `AsyncClient` share."""

    _loop_class = RequestLoop
    _is_exempt = False
    """Whether faults on client links spare this client."""
    _stale_reader: StaleReader | None = None
    """None in the subclass for Cassandra, which has no request loop."""

    def __init__(
        self,
        config: ClusterConfig,
        keys_dir: Path | Environment,
        *,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = None,
    ) -> None:
        """Create a client from a loaded configuration. Most programs call `connect` instead.

        The options are as in `connect`.

        Args:
            keys_dir: The directory that holds `client.key` and the nodes' public keys. The
                simulator passes its own clocks and transport instead.

        Raises:
            `ConfigError`: The client key is missing, corrupt or accessible to other users.
            `InvalidRequestError`: An argument is invalid.
            `OpenFilesError`: The limit on open files is too low for another connection.
        """
        check_allow_stale(allow_stale)
        self.cluster = config.name
        """The cluster's name."""
        self._config = config
        environment = (
            keys_dir if isinstance(keys_dir, Environment) else self._system_environment(keys_dir)
        )
        self._loop = self._loop_class(config, environment, dc=dc, allow_stale=allow_stale)
        self._stale_reader = self._loop.stale_reader
        self._builder = RequestBuilder(config, self._loop, timeout_s, level)
        self._request_count = 0
        register_for_fork(self)

    def _system_environment(self, keys_dir: Path) -> Environment:
        # Imported here because the simulator also runs on platforms that have no sockets.
        from kvctl.client.zmq_transport import system_environment  # noqa: PLC0415

        extra = self._loop_class.extra_fds_per_node
        return system_environment(
            self._config, keys_dir, is_exempt=self._is_exempt, extra_fds_per_node=extra
        )

    @property
    def usual_in_flight(self) -> int:
        """The default depth of a batch: 256, or 20 per known node if that is more."""
        from kvctl.client.batch import default_in_flight  # noqa: PLC0415 - keeps `kvctl get` fast

        return default_in_flight(len(self._loop.router.connections))

    def is_linearizable(self, key: str | bytes) -> bool:
        """Return whether a key has a linearizable prefix, without sending a request."""
        return as_bytes(key, "key").startswith(self._builder.linearizable_prefixes)

    def remember(self, count: int) -> None:
        """Start keeping recent requests, including their values, in `remembered`.

        Any requests that were kept before the call are discarded.

        Args:
            count: Number of requests to keep, or 0 to keep none.
        """
        check_count(count, "`count`")
        self._loop.remembered = deque(maxlen=count) if count else None

    @property
    def remembered(self) -> tuple[Pending, ...]:
        """The most recent requests, oldest first. Empty unless `remember` has been enabled."""
        return tuple(self._loop.remembered or ())

    def set_next_request_id(self, number: int) -> None:
        """Set the ID of the next request, for example to identify it in a trace.

        Args:
            number: The request ID. IDs never decrease, so a number that is not higher than the
                last ID has no effect.
        """
        if not isinstance(number, SupportsIndex):
            raise wrong_type_error(number, "`number` must be an integer")
        self._loop.set_next_id(number)

    @property
    def closed(self) -> bool:
        """Whether `close` has been called."""
        return self._loop.closed

    def reset_after_fork(self) -> None:
        """Give the client a new identity and new connections after a fork.

        A forked child process calls this automatically, so you do not need to. Requests that were
        in flight fail in the child, because the parent receives their responses.
        """
        self._loop.reset_after_fork()
        self._builder.renew_client_id()

    def close(self) -> None:
        """Close all connections, and fail any requests that are still in flight.

        Calling it again has no effect. A client also closes its connections when it is
        garbage-collected.
        """
        self._loop.close()

    def _send[**Options, PendingT: Pending](
        self,
        build: Callable[Options, PendingT],
        *arguments: Options.args,
        **options: Options.kwargs,
    ) -> PendingT:
        """Build and submit a request that the caller is about to wait for. HOT PATH."""
        self._check_cluster()
        self._loop.catch_up(will_wait=True)
        pending = build(*arguments, **options)
        connections = self._loop.router.connections
        if pending.via is not None and str(pending.via) not in connections:
            if not isinstance(pending.via, str):
                raise wrong_type_error(pending.via, "`via` must be a node name")
            self._loop.refresh_topology()  # The node may have joined since the last refresh.
            pending.restart_clock()
            if pending.via not in connections:
                raise InvalidRequestError(
                    f"unknown node {pending.via!r}",
                    hint=f"use one of these nodes: {summarize_list(sort_names(connections))}",
                )
        self._request_count += 1
        if self._request_count == _REQUESTS_BEFORE_TOPOLOGY:
            self._loop.refresher.start()
        self._loop.submit(pending)
        return pending

    def _page_builder(
        self,
        prefix: str | bytes,
        limit: int | None,
        *,
        keys_only: bool,
        conflicts_only: bool,
        complete: bool,
    ) -> "Callable[[PageQuery], PendingPage]":
        """Validate a scan's arguments, and return a function that builds its page requests."""
        if limit is not None:
            check_count(limit, "`limit`")
        prefix_bytes = as_bytes(prefix, "prefix")

        def build(query: PageQuery) -> PendingPage:
            page_limit = min(limit or query.limit, query.limit)
            return self._builder.page(
                query.cursor,
                prefix_bytes,
                limit=page_limit,
                r=query.r,
                keys_only=keys_only,
                conflicts_only=conflicts_only,
                partial=query.partial,
                complete=complete,
                via=query.via,
                stop_partition=query.stop_partition,
                # With digests, a coordinator does not extend a short page to skip deleted keys.
                digests=query.digests and page_limit == query.limit,
            )

        return build

    def _describe_request(self, via: str | None = None) -> Pending:
        return self._builder.generic_request(Pending, ClientDescribe(0), via)

    def _plan_set_quorum(
        self, described: Pending, r: int, w: int, mode: str, nodes: Sequence[str]
    ) -> tuple[ClientSetQuorum, list[str]]:
        """Validate quorum settings, and return the request and the nodes to send it to.

        `described` is a completed topology request, which supplies the current replication factor
        and members. If it failed, the last known ones are used.
        """
        for name, count in (("r", r), ("w", w)):
            if not isinstance(count, SupportsIndex):
                raise wrong_type_error(count, f"`{name}` must be an integer")
        if not isinstance(nodes, Iterable | None):
            raise wrong_type_error(nodes, "`nodes` must be a list of node names")
        self._loop.refresher.apply_description(described)
        n = (self._loop.router.topology or self._config).quorum.n
        try:
            QuorumConfig(n=n, r=r, w=w, mode=mode).validate()
        except ConfigError as error:
            raise InvalidRequestError(error.message, hint=error.advice) from error
        names = [nodes] if nodes and isinstance(nodes, str) else list(nodes or ())
        for name in names:
            if not isinstance(name, str):
                raise wrong_type_error(name, "each item of `nodes` must be a node name")
        request = ClientSetQuorum(0, int(r), int(w), mode)
        return request, list(dict.fromkeys(names or self._loop.router.connections))


def watch_failovers(client: KeyValueClient, on_failover: Callable[[str, str], None]) -> None:
    """Set `Router.on_failover`. The clients of other engines never leave their data center."""
    if isinstance(client, BaseClient):
        client._loop.router.on_failover = on_failover


def prefer_first_replica(client: KeyValueClient, key: bytes, timeout_s: float) -> None:
    """Let `key` decide the coordinator of the client's next put or delete (`first_replica`).

    This does nothing for a linearizable key, which always decides, or for another engine's client.
    """
    from kvctl.client.first_replica import connect_to_first_replica  # noqa: PLC0415 - keeps `kvctl get` fast

    if isinstance(client, BaseClient) and not client.is_linearizable(key):
        connect_to_first_replica(client._loop, key, timeout_s)


def _stale_reader_of(client: object) -> StaleReader | None:
    return client._stale_reader if isinstance(client, BaseClient) else None


def set_allow_stale(client: object, allow_stale: bool | None) -> None:
    """Change the `allow_stale` option with which a client was created."""
    if (reader := _stale_reader_of(client)) is None:
        reject_allow_stale(allow_stale)
    else:
        check_allow_stale(allow_stale)
        reader.allow_stale = allow_stale


def name_stale_option(client: object, option: str) -> None:
    """Make a client's hints recommend `option`, such as a flag, instead of the Python option."""
    if reader := _stale_reader_of(client):
        reader.option = option


@contextmanager
def stale_reads_default(client: object, allow_stale: bool | None) -> Iterator[None]:
    """Apply `set_allow_stale` to the gets that begin and end inside the block.

    The clients that kvctl creates for itself never read stale values, because most commands act on
    what they read. A command that only displays a value passes None, to follow the cluster.
    """
    reader = _stale_reader_of(client)
    before = reader.allow_stale if reader else None
    set_allow_stale(client, allow_stale)
    try:
        yield
    finally:
        set_allow_stale(client, before)


class Client(BaseClient, KeyValueClient):
    """A blocking client for one cluster. Create one with `connect`.

    The client routes each request to a suitable node and retries on other nodes until the timeout.
    Replicas recognize a retried put by its request ID, so a retry normally adds no version (see
    `kvctl help guarantees`). An update of a counter or a set is never resent once it may have been
    applied.

    The type of an exception tells you the outcome of a write. After `IndeterminateError`, the write
    may have been applied, or may be applied later. After `UnavailableError`,
    `ClusterUnreachableError`, `OpenFilesError` or `InvalidRequestError`, it was not applied and
    never will be.

    A client is not thread-safe, so create one per thread. It reconnects automatically in a forked
    child process. Sending a request raises `InvalidRequestError` if the client is closed or another
    thread is using it.
    """

    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        return self._send(self._builder.build, operation, key, argument, options).result()

    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: "ScanGaps | None" = None,
        complete: bool = False,
    ) -> Iterator[GetResult]:
        """Iterate over the keys that start with `prefix`, in ring order rather than key order.

        Pages are fetched lazily, each with the client's timeout, so errors can also be raised
        during iteration. A scan is not a snapshot: it may or may not see keys that are written
        while it runs. Deleted keys are omitted.

        Args:
            keys_only: Do not fetch values. Each version in `siblings` has its `expires_ms`, but
                its value is empty.
            conflicts_only: Return only keys with more than one sibling, and read no others. A
                conflict is found only if at least one replica already holds its siblings.
            limit: Maximum number of keys to return.
            r: Read quorum, as in `get`.
            via: Name of the node that must coordinate the scan. By default, the client chooses.
            gaps: Pass a `ScanGaps` to continue past token ranges that have no read quorum. The
                scan records those ranges in it, and their keys may be missing or stale.
            complete: Fail if unreachable nodes could hold the only copies of an acknowledged
                write, as a backup does.

        Raises:
            `UnavailableError`: A page could not be read. With `gaps`, a range without a read
                quorum is normally recorded instead.
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `InvalidRequestError`: An argument is invalid.
        """
        from kvctl.client.scans import Scan, ScanResults  # noqa: PLC0415 - keeps `kvctl get` fast

        build = self._page_builder(
            prefix, limit, keys_only=keys_only, conflicts_only=conflicts_only, complete=complete
        )
        self.check_replicas(r=r)  # Fail now rather than on the first iteration.

        def send_query(query: PageQuery) -> PendingPage:
            pending = self._send(build, query)
            self._loop.catch_up()  # The request must leave even if the caller does not wait yet.
            return pending

        scan = Scan(send_query, self._config, r=r, via=via, gaps=gaps)
        if conflicts_only:
            stop = None if limit is None else min(limit, sys.maxsize)  # `islice` accepts no more.
            return islice(scan.conflicts(self.batch), stop)
        return ScanResults(scan, limit, keys_only=keys_only)

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        collect: bool = False,
        on_done: Callable[[Pending], None] | None = None,
        raise_errors: bool = True,
    ) -> "Batch":
        """Create a `Batch`, which keeps many requests in flight for higher throughput.

        The call first waits for the cluster's topology, so that requests can go directly to their
        replicas. Failing to fetch it is not an error.

        Args:
            in_flight: Maximum number of outstanding requests, from 1 to 65,536. Defaults to
                `usual_in_flight`: 256, or 20 per node if that is more.
            ordered: Send a request only after the previous one for the same key has succeeded or
                failed. Otherwise, requests can complete in any order.
            collect: Keep completed requests until `Batch.completed` yields them.
            on_done: Called with each request when it completes, unless the request has its own
                callback.
            raise_errors: Raise `BatchError` at the end of the `with` block if a request has failed
                and the program has not seen that.

        Raises:
            `InvalidRequestError`: An argument is invalid.
        """
        from kvctl.client.batch import Batch  # noqa: PLC0415 - keeps `kvctl get` fast

        self._check_cluster()
        self._loop.refresher.start()
        if not self._loop.refresher.is_current:  # A routine refresh may be waiting for a slow node.
            self._loop.refresher.wait_for_topology()
        return Batch(
            self._loop,
            self._builder,
            self.usual_in_flight if in_flight is None else in_flight,
            ordered=ordered,
            collect=collect,
            on_done=on_done,
            raise_errors=raise_errors,
        )

    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        """Validate a read or write quorum without reading or writing a key.

        Args:
            r: The read quorum to validate, if any.
            w: The write quorum to validate, if any.

        Raises:
            `InvalidRequestError`: `r` or `w` is not between 1 and the replication factor.
        """
        self._builder.encode_quorum("r", r)
        self._builder.encode_quorum("w", w)

    def status(self, node: str, *, timeout_s: float | None = None) -> NodeSnapshot:
        """Fetch the named node's state, statistics and view of its peers.

        Args:
            timeout_s: Timeout in seconds, including retries. Defaults to the client's timeout.

        Raises:
            `UnavailableError`: The node did not respond before the timeout.
            `ClusterUnreachableError`: The request could not be sent to the node.
            `InvalidRequestError`: The node is unknown or the timeout is invalid.
        """
        build = self._builder.generic_request
        reply = self._send(build, Pending, ClientStatus(0), node, timeout_s).wait_for_reply()
        assert isinstance(reply, StatusDone)
        return reply.snapshot

    def describe(self, *, via: str | None = None) -> ClusterMap:
        """Fetch one node's view of the cluster's topology.

        Args:
            via: Name of the node to send the request to. By default, the client chooses.

        Raises:
            `UnavailableError`: No node responded before the timeout.
            `ClusterUnreachableError`: The request could not be sent to any node, or to `via`.
            `InvalidRequestError`: `via` is not a known node.
        """
        return decode_topology(fetch_description(self, via))

    def set_quorum(
        self, *, r: int, w: int, mode: str, nodes: Sequence[str] = ()
    ) -> tuple[str, ...]:
        """Change the default R, W and quorum mode of `nodes` (by default, all) until they restart.

        To make the change permanent, use `Cluster.set_quorum`.

        Returns:
            The nodes that confirmed the change. An unresponsive node causes no error.

        Raises:
            `InvalidRequestError`: `r` or `w` is not between 1 and N, `mode` is not `"strict"` or
                `"sloppy"`, or a node is unknown.
        """
        described = self._send(self._describe_request)
        described.wait()
        request, names = self._plan_set_quorum(described, r, w, mode, nodes)
        build = self._builder.generic_request
        requests = {name: self._send(build, Pending, request, name) for name in names}
        for pending in requests.values():
            pending.wait()
        return tuple(name for name, pending in requests.items() if pending.error is None)


def fetch_description(client: Client, via: str | None = None) -> Description:
    """Return the reply behind `Client.describe`, which has more fields than a `ClusterMap`."""
    reply = client._send(client._describe_request, via).wait_for_reply()
    assert isinstance(reply, Description)
    return reply


def request_cluster_time(client: Client) -> PendingTime:
    """Submit a request for the cluster time."""
    return client._send(client._builder.cluster_time)


class ExemptClient(Client):
    """A client for kvctl's own use, to which faults on client links do not apply."""

    _is_exempt = True


def default_level(client: Client) -> ConsistencyLevel:
    """Return the consistency level of the requests that specify neither a level nor a quorum."""
    return ConsistencyLevel.parse(client._builder.default_level)
