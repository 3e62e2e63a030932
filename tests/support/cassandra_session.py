"""A session of the Cassandra driver whose responses and timers a test controls."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

from cassandra import Unauthorized
from cassandra.cluster import NoHostAvailable
from cassandra.connection import ConnectionException, DefaultEndPoint, Timer

PERMISSIONS_UNCHECKED = Unauthorized(
    'Error from server: code=2100 [Unauthorized] message="Unable to perform authorization of '
    'super-user permission: Cannot achieve consistency level LOCAL_QUORUM"'
)
DENIED = Unauthorized(
    'Error from server: code=2100 [Unauthorized] message="User app has no MODIFY permission on '
    '<table kvctl.records> or any of its parents"'
)


@dataclass(eq=False)
class FakeHost:
    name: str
    is_up: bool = True
    is_connected: bool = True
    is_writable: bool = True
    is_stale: bool = False
    """Whether the connection has closed without the driver noticing."""
    endpoint: Any = None
    datacenter: str = "datacenter1"
    host_id: str = ""

    def __post_init__(self) -> None:
        self.endpoint = self.endpoint or self.name

    def pool(self) -> Any:
        connection = SimpleNamespace(_socket_writable=self.is_writable)
        return SimpleNamespace(host=self, get_connections=lambda: [connection])


@dataclass(eq=False)
class FakeAttempt:
    """The driver's future for a request to one host."""

    statement: Any
    coordinator_host: FakeHost
    timeout_s: float
    paging_state: Any
    attempted_hosts: list[FakeHost] = field(default_factory=list)
    _response: Any = None
    _notify: Callable[[], None] | None = None

    def finish(self, response: Exception | Sequence[Any] = (), position: object = None) -> None:
        """Complete the request with an error, or with rows and the position of the next page."""
        if isinstance(response, Exception):
            self._response = response
        else:
            self._response = SimpleNamespace(
                current_rows=response,
                one=lambda: response[0] if response else None,
                paging_state=position,
                response_future=self,
            )
        if self._notify is not None:
            self._notify()

    def result(self) -> Any:
        return self._response

    def add_callbacks(
        self,
        callback: Callable[..., None],
        errback: Callable[..., None],
        callback_args: Sequence[object],
        errback_args: Sequence[object],
    ) -> None:
        def notify() -> None:
            if isinstance(self._response, Exception):
                errback(self._response, *errback_args)
            else:
                callback(self._response.current_rows, *callback_args)

        self._notify = notify
        if self._response is not None:
            notify()


class FakeSession:
    """A session that routes every request to its hosts in order. Each has a one-letter name."""

    def __init__(self, names: str = "abc") -> None:
        self.hosts = {name: FakeHost(name) for name in names}
        self.attempts: list[FakeAttempt] = []
        """The requests that reached a host."""
        self.timers: list[Any] = []
        self.is_shutdown = False
        policy = SimpleNamespace(
            make_query_plan=lambda *_: iter(self.hosts.values()), local_dc="datacenter1"
        )
        profile = SimpleNamespace(load_balancing_policy=policy, request_timeout=600.0)
        self.cluster = SimpleNamespace(
            profile_manager=SimpleNamespace(default=profile),
            metadata=SimpleNamespace(all_hosts=self.hosts.values),
            connect_errors={},
            shutdown=lambda: None,
            connection_class=SimpleNamespace(create_timer=self._create_timer),
        )

    @property
    def coordinators(self) -> str:
        return "".join(attempt.coordinator_host.name for attempt in self.attempts)

    def fail_to_reconnect(self, names: str) -> None:
        for name in names:
            host = self.hosts[name]
            host.is_up = host.is_connected = False
            self.cluster.connect_errors[host.endpoint] = ConnectionRefusedError()

    def respond(self, attempt: FakeAttempt) -> None:
        """Leave the request in flight. A subclass can finish it at once."""

    def run_timers(self) -> None:
        """Run the timers that are set, as if they were due."""
        due, self.timers = self.timers, []
        for timer in due:
            timer.finish(timer.end)

    def get_pools(self) -> list[Any]:
        return [host.pool() for host in self.hosts.values() if host.is_connected]

    def execute_async(
        self, statement: Any, *, host: FakeHost, timeout: float, paging_state: object, trace: bool
    ) -> FakeAttempt:
        attempt = FakeAttempt(statement, host, timeout, paging_state)
        if host.is_stale:
            host.is_stale = host.is_connected = host.is_up = False
        if host.is_connected and host.is_writable:
            attempt.attempted_hosts.append(host)
            self.attempts.append(attempt)
            self.respond(attempt)
        else:
            attempt.finish(NoHostAvailable("", {host: ConnectionException("marked down")}))
        return attempt

    def _create_timer(self, delay_s: float, callback: Callable[[], None]) -> Any:
        self.timers.append(Timer(delay_s, callback))
        return self.timers[-1]


class RingSession(FakeSession):
    """A session whose metadata lists three nodes, at ports 9041 to 9043, and no keyspaces.

    A bound statement has the attributes `query` and `values`.
    """

    def __init__(self) -> None:
        super().__init__()
        for port, host in enumerate(self.hosts.values(), 9041):
            host.endpoint = DefaultEndPoint("127.0.0.1", port)
            host.host_id = host.name
        hosts = list(self.hosts.values())
        self.cluster.metadata = SimpleNamespace(
            keyspaces={}, all_hosts=lambda: hosts, get_replicas=lambda *_: hosts
        )

    def prepare(self, query: str) -> Any:
        return SimpleNamespace(bind=lambda values: SimpleNamespace(query=query, values=values))
