"""A Cassandra cluster as a target, with its consistency levels and faults.

R, W and `--level` map to the consistency levels ONE, TWO, THREE, QUORUM and ALL, and for data
centers LOCAL_QUORUM and EACH_QUORUM
(https://cassandra.apache.org/doc/latest/cassandra/architecture/dynamo.html). By default, reads and
writes use QUORUM, so that their replica sets overlap.
"""

import time
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import count
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.query import SimpleStatement

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import Store, encode_key
from kvctl.extensions.targets.cassandra import schema
from kvctl.extensions.targets.cassandra.connection import (
    apply_schema,
    open_session,
    wait_for_result,
)
from kvctl.extensions.targets.cassandra.levels import CONSISTENCY_LEVELS
from kvctl.extensions.targets.cassandra.replicas import UnknownTraceFormatError, replicas_differ
from kvctl.extensions.targets.cassandra.store import (
    CassandraStore,
    HostClock,
    Statements,
    prepare_statements,
)
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.process_faults import ExternalTarget
from kvctl.extensions.targets.target import (
    EVENTUAL_GUARANTEES,
    QUORUM_GUARANTEES,
    FaultLifecycle,
    RequestOptions,
)
from kvctl.text.durations import parse_duration
from kvctl.text.store_url import StoreUrl
from kvctl_node.advice import Advice
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import Quorum, majority, quorum_size
from kvctl_node.errors import InvalidRequestError

HINT_SETTINGS = {"write_request_timeout": "2s", "hints_flush_period": "10s"}
"""The server settings that determine how long a hint takes to reach disk, with their defaults."""
PROBE_KEYS_MAX = 10_000


class CassandraTarget(ExternalTarget):
    """All servers that the driver discovers. Process faults require them to run on this host."""

    fault_kinds = ExternalTarget.fault_kinds | {FaultKind.CLOCK}
    repairs_idle_keys = False
    requests_per_store = 1024

    def __init__(self, url: StoreUrl, options: RequestOptions) -> None:
        """Connect. Raise `UnavailableError`, or `InvalidRequestError` for unsupported options."""
        if (options.level, options.r, options.w) == (None, None, None):
            options = options._replace(level=url.parameter("level"))
        # A check queries every server, including those in other data centers.
        self.session: Session = open_session(url, options, all_dcs=True)
        self._metadata = self.session.cluster.metadata
        try:
            self._keyspace = schema.resolve_keyspace(self._metadata, url.database)
            replicas = schema.replication_factor(self._metadata, self._keyspace)
            self._levels = resolve_levels(options, replicas)
        except BaseException:
            self.close()
            raise
        self._table = schema.table_name(self._keyspace)
        self._hosts = {str(host.endpoint): host for host in self._metadata.all_hosts()}
        self.nodes = tuple(sorted(self._hosts))
        self.readers = self.nodes
        self.quorum = QuorumConfig(replicas, self._levels.r, self._levels.w, "strict")
        self.guarantees = quorum_guarantees(self.quorum)
        self._opened = 0
        self._clocks = {node: HostClock() for node in self.nodes}
        self._greatest_skew_us = 0

    def open_store(self) -> Store:
        self._opened += 1
        clock = self._clocks[self.nodes[self._opened % len(self.nodes)]]
        return CassandraStore(self.session, self._statements, self._hosts, clock)

    def open_auxiliary_store(self) -> Store:
        """Return a store whose clock is not affected by later clock faults.

        Its deletes supersede even the earlier writes of a client whose clock ran ahead.
        """
        clock = HostClock()
        clock.skew_us = self._greatest_skew_us
        return CassandraStore(self.session, self._statements, self._hosts, clock)

    def close(self) -> None:
        self.session.cluster.shutdown()

    def missing_schema(self) -> Sequence[str]:
        return schema.missing_definition(self._metadata, self._keyspace)

    def create_schema(self) -> None:
        apply_schema(self.session, self.missing_schema())
        # A guardrail rejects a statement when it is prepared. Find out before any write is queued.
        _ = self._statements

    @cached_property
    def _statements(self) -> Statements:
        """The prepared statements. Access raises `InvalidRequestError` if the table is missing."""
        if self.missing_schema():
            raise InvalidRequestError(
                f"table {self._table} does not exist",
                hint=Advice("run {} with the same --target to create it", ("load",)),
            )
        return prepare_statements(self.session, self._table, self._levels.read, self._levels.write)

    # ------------------------------------------------------------ faults

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        """Inject and heal a fault. Clock skew applies to the clients assigned to the server."""
        if fault.kind is not FaultKind.CLOCK:
            yield from super().fault_lifecycle(fault)
            return
        [node] = fault.nodes
        clock = self._clocks[node]
        clock.skew_us, clock.skewed_writes = fault.offset_ms * 1000, 0
        self._greatest_skew_us = max(self._greatest_skew_us, clock.skew_us)
        yield 0
        clock.skew_us = 0
        yield clock.skewed_writes

    def wait_for_convergence(self, timeout_s: float) -> None:
        """Wait until the servers have delivered the hints for all missed writes.

        First allow time for the servers to flush those hints to disk.
        """
        settings = self._read_virtual_table("settings", "name, value")
        for name, default in HINT_SETTINGS.items():
            time.sleep(parse_duration(settings.get(name, default), option=name))
        super().wait_for_convergence(timeout_s)

    def divergent_keys(self, keys: Sequence[str], timeout_s: float) -> Sequence[str]:
        if self.quorum.n == 1:
            return ()
        try:
            return [
                key for key in keys if replicas_differ(self.session, self._table, encode_key(key))
            ]
        except UnknownTraceFormatError:
            self.guarantees -= {Guarantee.CONVERGENCE}  # No run could ever confirm convergence.
            raise

    def convergence_blocker(self) -> str:
        """Check that every server reaches all the others and has no pending hints."""
        keys = list(self._probe_keys())
        members = {host.host_id for host in self._hosts.values()}
        for node in self.nodes:
            for key in keys:
                self._query(node, f"SELECT key FROM {self._table} WHERE key = %s", key)
            # Hints for a node that failed to join are never delivered.
            if members & self._read_virtual_table("pending_hints", "host_id, files", node).keys():
                return f"{node} has undelivered hints"
        return ""

    def _probe_keys(self) -> Iterator[bytes]:
        """Yield a few keys that together have a replica on every server."""
        uncovered = set(self._hosts.values())
        for number in count():
            key = b"%d" % number
            replicas = self._metadata.get_replicas(self._keyspace, key)
            if uncovered.intersection(replicas):
                yield key
                uncovered.difference_update(replicas)
            if not uncovered or number == PROBE_KEYS_MAX:
                return

    def _read_virtual_table(
        self, table: str, columns: str, node: str | None = None
    ) -> dict[str, str]:
        """Return two columns of a `system_views` table, or {} if the server lacks the table."""
        try:
            return dict(self._query(node, f"SELECT {columns} FROM system_views.{table}"))
        except InvalidRequestError:
            return {}

    def _query(self, node: str | None, query: str, *values: object) -> list[Any]:
        """Run a query at ALL through `node`, or any server if None. Raise `UnavailableError`."""
        statement = SimpleStatement(query, consistency_level=ConsistencyLevel.ALL)
        host = node and self._hosts[node]
        future = self.session.execute_async(statement, values or None, host=host)
        return list(wait_for_result(future, writes=False))


def quorum_guarantees(quorum: QuorumConfig) -> frozenset[Guarantee]:
    """Return the guarantees of `quorum`. Reads are fresh only if R + W > N."""
    return (
        EVENTUAL_GUARANTEES | QUORUM_GUARANTEES
        if quorum.r + quorum.w > quorum.n
        else EVENTUAL_GUARANTEES
    )


class Levels(NamedTuple):
    """The read and write consistency levels, and the number of replicas that each waits for."""

    read: str
    write: str
    r: int
    w: int


def resolve_levels(options: RequestOptions, replicas: int) -> Levels:
    """Map the options to consistency levels. Raise `InvalidRequestError` if no level matches."""
    quorum = majority(replicas)
    if options.level is not None:
        if (options.r, options.w) != (None, None):
            raise InvalidRequestError("--level cannot be used with -r or -w")
        name = CONSISTENCY_LEVELS[options.level]
        return Levels(name, name, quorum, quorum)
    read = "QUORUM" if options.r is None else level_for_quorum("-r", options.r, replicas)
    write = "QUORUM" if options.w is None else level_for_quorum("-w", options.w, replicas)
    r, w = (quorum_size(given or quorum, replicas) for given in (options.r, options.w))
    return Levels(read, write, r, w)


def level_for_quorum(option: str, count: Quorum, replicas: int) -> str:
    """Return the consistency level for `count`, which is a level name or a number of replicas."""
    if isinstance(count, str):
        return count.upper()
    names = {1: "ONE", 2: "TWO", 3: "THREE"}
    names = {number: name for number, name in names.items() if number <= replicas}
    names = {majority(replicas): "QUORUM", replicas: "ALL", **names}
    if count in names:
        return names[count]
    nearest = min((number for number in names if number > count), default=replicas)
    raise InvalidRequestError(
        f"no Cassandra consistency level corresponds to {count} of {replicas} replicas",
        hint=f"use {option} {nearest} for the nearest level, {names[nearest]}",
    )
