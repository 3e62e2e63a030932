"""The servers of Cassandra as a target: their consistency levels and their faults.

R, W and `--level` become consistency levels: ONE, TWO, THREE, QUORUM and ALL, and for data centers
LOCAL_QUORUM and EACH_QUORUM
(https://cassandra.apache.org/doc/latest/cassandra/architecture/dynamo.html). Unless asked for
anything else, reads and writes use QUORUM, so that they meet.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import count
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.query import SimpleStatement

from kvctl.check.guarantees import Guarantee
from kvctl.stores.base import Store, bytes_of
from kvctl.stores.cassandra import schema
from kvctl.stores.cassandra.connection import answer_of, carry_out, connected
from kvctl.stores.cassandra.replicas import UnknownTraceFormatError, replicas_differ
from kvctl.stores.cassandra.store import CassandraStore, MachineClock, Statements, prepared
from kvctl.stores.fault_schedule import FaultKind, PlannedFault
from kvctl.stores.process_faults import LocalServers
from kvctl.stores.target import IF_QUORUMS_MEET, IN_THE_END, Asked, Course
from kvctl.stores.url import StoreUrl
from kvctl.text.durations import parse_duration
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import InvalidRequestError, StoreError

AT_LEVEL = {"local": "LOCAL_QUORUM", "quorum": "QUORUM", "each": "EACH_QUORUM"}
HINT_SETTINGS = {"write_request_timeout": "2s", "hints_flush_period": "10s"}
"""How long it takes until a hint is written down, by the server's settings; and the usual times."""
KEYS_TRIED = 10_000


class CassandraServers(LocalServers):
    """All servers that the first one knows. For faults they must be on this machine."""

    fault_kinds = LocalServers.fault_kinds | {FaultKind.CLOCK}
    requests_per_store = 1024

    def __init__(self, url: StoreUrl, asked: Asked) -> None:
        """Raises `UnavailableError`, or `InvalidRequestError` if it cannot do what is asked."""
        self.session: Session = connected(url, asked)
        self._metadata = self.session.cluster.metadata
        try:
            self._keyspace = schema.resolve_keyspace(self._metadata, url.database)
            copies = schema.replication_factor(self._metadata, self._keyspace)
            self._levels = levels_for(asked, copies)
        except StoreError:
            self.close()
            raise
        self._table = schema.table_name(self._keyspace)
        self._hosts = {str(host.endpoint): host for host in self._metadata.all_hosts()}
        self.nodes = tuple(sorted(self._hosts))
        self.readers = self.nodes
        self.quorum = QuorumConfig(copies, self._levels.r, self._levels.w, "strict")
        self.promised = promises_of(self.quorum)
        self._opened = 0
        self._clocks = {node: MachineClock() for node in self.nodes}
        self._greatest_skew_us = 0

    def open_store(self) -> Store:
        self._opened += 1
        clock = self._clocks[self.nodes[self._opened % len(self.nodes)]]
        return CassandraStore(self.session, self._statements, self._hosts, clock)

    def open_cleanup_store(self) -> Store:
        """Return a store whose deletes also supersede the writes of a clock that ran ahead."""
        clock = MachineClock()
        clock.ahead_us = self._greatest_skew_us
        return CassandraStore(self.session, self._statements, self._hosts, clock)

    def close(self) -> None:
        self.session.cluster.shutdown()

    def missing_definition(self) -> Sequence[str]:
        return schema.missing_definition(self._metadata, self._keyspace)

    def define(self) -> None:
        carry_out(self.session, self.missing_definition())

    @cached_property
    def _statements(self) -> Statements:
        """Raises `InvalidRequestError` if there is no table."""
        if self.missing_definition():
            raise InvalidRequestError(
                f"table {self._table} does not exist",
                hint="run `kvctl load` with the same --target to create it",
            )
        return prepared(self.session, self._table, self._levels.read, self._levels.write)

    # ------------------------------------------------------------ faults

    def course_of(self, fault: PlannedFault) -> Course:
        """As for other stores. A wrong clock is that of the clients on the machine of a server."""
        if fault.kind is not FaultKind.CLOCK:
            yield from super().course_of(fault)
            return
        [machine] = fault.nodes
        clock = self._clocks[machine]
        clock.ahead_us, clock.wrong_times = fault.offset_ms * 1000, 0
        self._greatest_skew_us = max(self._greatest_skew_us, clock.ahead_us)
        yield 0
        clock.ahead_us = 0
        yield clock.wrong_times

    def settle(self, timeout_s: float) -> None:
        """What a server missed is brought to it as a hint, which is written down a while later."""
        known = self._view("settings", "name, value")
        for name, usual in HINT_SETTINGS.items():
            time.sleep(parse_duration(known.get(name, usual), option=name))
        super().settle(timeout_s)

    def divergent_keys(self, keys: Sequence[str]) -> Sequence[str]:
        if self.quorum.n == 1:
            return ()
        try:
            return [
                key for key in keys if replicas_differ(self.session, self._table, bytes_of(key))
            ]
        except UnknownTraceFormatError:
            self.promised -= {Guarantee.CONVERGENCE}  # no run could ever confirm it
            raise

    def missing(self) -> str:
        """Settled: every server reaches all others, and no hint waits."""
        keys = list(self._keys_of_all())
        for node in self.nodes:
            for key in keys:
                self._ask(node, f"SELECT key FROM {self._table} WHERE key = %s", key)
            if self._view("pending_hints", "host_id, files", node):
                return f"{node} has undelivered hints"
        return ""

    def _keys_of_all(self) -> Iterator[bytes]:
        """Some keys, of which every server has one."""
        left = set(self._hosts.values())
        for number in count():
            key = b"%d" % number
            owners = self._metadata.get_replicas(self._keyspace, key)
            if left.intersection(owners):
                yield key
                left.difference_update(owners)
            if not left or number == KEYS_TRIED:
                return

    def _view(self, table: str, columns: str, node: str | None = None) -> dict[str, str]:
        """What a server says of itself; {} if its release or kind does not have that."""
        try:
            return dict(self._ask(node, f"SELECT {columns} FROM system_views.{table}"))
        except InvalidRequestError:
            return {}

    def _ask(self, node: str | None, question: str, *values: object) -> list[Any]:
        """The rows, from that server or any, which asks all replicas. Raises `UnavailableError`."""
        statement = SimpleStatement(question, consistency_level=ConsistencyLevel.ALL)
        host = node and self._hosts[node]
        future = self.session.execute_async(statement, values or None, host=host)
        return list(answer_of(future, writes=False))


def promises_of(quorum: QuorumConfig) -> frozenset[Guarantee]:
    """What the levels promise. Only if reads and writes meet does a read see what was written."""
    return IN_THE_END | IF_QUORUMS_MEET if quorum.r + quorum.w > quorum.n else IN_THE_END


class Levels(NamedTuple):
    """The levels of all requests, and the number of replicas that each waits for."""

    read: str
    write: str
    r: int
    w: int


def levels_for(asked: Asked, copies: int) -> Levels:
    """Raises `InvalidRequestError` if no level waits for so many of the `copies`."""
    most = majority(copies)
    if asked.level is not None:
        if (asked.r, asked.w) != (None, None):
            raise InvalidRequestError("--level cannot be used with -r or -w")
        name = AT_LEVEL[asked.level]
        return Levels(name, name, most, most)
    read = "QUORUM" if asked.r is None else _waits_for("-r", asked.r, copies)
    write = "QUORUM" if asked.w is None else _waits_for("-w", asked.w, copies)
    return Levels(read, write, asked.r or most, asked.w or most)


def _waits_for(option: str, count: int, copies: int) -> str:
    """The level that waits for `count` replicas."""
    names = {1: "ONE", 2: "TWO", 3: "THREE"}
    names = {number: name for number, name in names.items() if number <= copies}
    names = {majority(copies): "QUORUM", copies: "ALL", **names}
    if count in names:
        return names[count]
    nearest = min((number for number in names if number > count), default=copies)
    raise InvalidRequestError(
        f"no Cassandra consistency level corresponds to {count} of {copies} replicas",
        hint=f"use {option} {nearest} for the nearest level, {names[nearest]}",
    )
