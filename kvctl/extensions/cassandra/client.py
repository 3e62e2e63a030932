"""The client that `kvctl.connect` returns for a Cassandra cluster."""

from collections.abc import Callable, Iterator
from typing import Any

from kvctl.client import KeyValueClient, ScanGaps
from kvctl.client.arguments import check_timeout
from kvctl.client.batch import default_in_flight
from kvctl.client.batch_protocols import OnWrite
from kvctl.client.operations import GET, AnyOptions, GetOptions, Operation
from kvctl.extensions.cassandra.batch import CassandraBatch
from kvctl.extensions.cassandra.connection import Connection
from kvctl.extensions.cassandra.key_requests import KeyRequest, new_request
from kvctl.extensions.cassandra.record_scan import RecordScan
from kvctl.extensions.cassandra.record_statements import RecordTable
from kvctl.extensions.cassandra.results import CassandraGetResult
from kvctl.extensions.cassandra.scan_query import ScanQuery, scan_query
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError


class CassandraClient(KeyValueClient):
    """A blocking client with the key-value methods of `kvctl.Client`, which documents them.

    The first write creates the keyspace and table if they are missing, and reads create nothing.
    Arguments for features that Cassandra lacks, such as `context`, raise `UnsupportedError`. An
    expiry is rounded up to a second. `if_absent` and `if_value` work on any key.
    """

    def __init__(
        self,
        connection: Connection,
        cluster: str,
        *,
        timeout_s: float,
        level: str | None,
        note: Callable[[str], None],
    ) -> None:
        """Take ownership of `connection`. `note` receives messages about the schema."""
        self.cluster = cluster
        self._connection = connection
        self._table = RecordTable(connection, check_timeout(timeout_s), level, note)

    def _run(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> Any:
        request = self.new_request(operation, key, argument, options)
        return request.result(request.send().result())

    @property
    def is_ready(self) -> bool:
        """Whether the setup is complete, so that `new_request` and `new_scan` do not block."""
        return self._table.is_ready

    def new_request(
        self, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
    ) -> KeyRequest:
        """Return a request that is ready to send. Raises `StoreError`."""
        self._check_cluster()
        return new_request(self._table, operation, key, argument, options)

    def start_get(self, key: bytes, options: GetOptions) -> Callable[[], CassandraGetResult]:
        """Send a get, and return a function that waits for its result. Both raise `StoreError`."""
        request = self.new_request(GET, key, None, options)
        rows = request.send()
        return lambda: request.result(rows.result())

    def new_scan(self, query: ScanQuery) -> RecordScan:
        """Return a scan that is ready to request its first page. Raises `StoreError`."""
        self._check_cluster()
        return RecordScan(self._table, query)

    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: ScanGaps | None = None,
    ) -> Iterator[CassandraGetResult]:
        """Iterate over the keys that start with `prefix`. This reads the entire table."""
        query = scan_query(
            prefix,
            keys_only=keys_only,
            conflicts_only=conflicts_only,
            limit=limit,
            r=r,
            via=via,
            gaps=gaps,
        )
        return self.new_scan(query).results()

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        on_done: OnWrite | None = None,
        raise_errors: bool = True,
    ) -> CassandraBatch:
        """Create a batch of writes. Their timestamps always keep the writes to a key in order."""
        if in_flight is not None and in_flight < 1:
            raise InvalidRequestError(f"`in_flight` must be a positive integer, not {in_flight}")
        self._check_cluster()
        return CassandraBatch(
            self._table, in_flight or self.usual_in_flight, on_done, raise_errors=raise_errors
        )

    @property
    def usual_in_flight(self) -> int:
        return default_in_flight(len(self._connection.hosts()))

    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        """Raise `InvalidRequestError` if no consistency level corresponds to `r` or `w`."""
        for option, quorum in (("r", r), ("w", w)):
            if quorum is not None:
                self._table.consistency(option, quorum)

    @property
    def closed(self) -> bool:
        return self._table.closed

    def close(self) -> None:
        self._table.closed = True
        self._connection.close()
