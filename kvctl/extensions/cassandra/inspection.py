"""Collection of a `ClusterSnapshot` over CQL, without writing anything to the cluster.

Virtual tables are local to a node, so each node is queried separately, and all of them
concurrently. A snapshot costs three small queries per node, or seven with `activity`, and one more
for each peer that a node seems to have lost contact with. Once a second is often enough, because
gossip runs no faster.
"""

import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from itertools import permutations
from typing import Any

from cassandra import InvalidRequest, Unauthorized
from cassandra.cluster import Session
from cassandra.policies import FallthroughRetryPolicy
from cassandra.pool import Host
from cassandra.query import SimpleStatement
from cassandra.util import unix_time_from_uuid1

from kvctl.engine.node_survey import (
    NodeReport,
    PeerView,
    PendingHints,
    Repair,
    RequestCounts,
    Validation,
)
from kvctl.extensions.cassandra.connection import Connection, join_address
from kvctl.extensions.cassandra.hint_files import (
    CLOSE_INTERVAL_S,
    HintsDirectory,
    read_hint_files,
    with_unlisted_hints,
)
from kvctl.extensions.cassandra.liveness import Link, probe_links
from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.extensions.cassandra.token_ring import read_ring
from kvctl.extensions.targets.cassandra.connect_errors import LoginUncheckedError
from kvctl.extensions.targets.cassandra.failures import (
    DRIVER_ERRORS,
    is_auth_outage,
    translate_error,
)
from kvctl.extensions.targets.cassandra.schema import SYSTEM_KEYSPACES
from kvctl.text.durations import parse_duration
from kvctl.text.store_url import split_server
from kvctl_node.errors import UnavailableError

TIMEOUT_S = 2.0
HEARTBEAT_LAG_MAX = 5
"""How far a view of a heartbeat may trail the newest one before the link is probed."""
DEFAULT_HINT_FLUSH_S = 10.0
_GONE = ("LEFT", "removed")
_LATENCY_IN_SECONDS = ("4.1.", "5.0.")
"""The series whose latency columns hold seconds, although their names end in `_ms`.

Their timers record microseconds, which the virtual tables convert as if they were nanoseconds.
"""
_HEALTH_QUERIES = {
    "gossip": "SELECT * FROM system_views.gossip_info",
    "links": "SELECT address, port, active_connections FROM system_views.internode_outbound",
    "hints": "SELECT host_id, files, oldest FROM system_views.pending_hints",
}
_ACTIVITY_QUERIES = {
    "repairs": "SELECT id, keyspace_name, status, completed, duration_millis, success_message, "
    "failure_cause FROM system_views.repairs",
    "validations": "SELECT repair_id, table_name, completed, progress_percentage "
    "FROM system_views.repair_validations",
    "reads": "SELECT * FROM system_views.coordinator_read_latency",
    "writes": "SELECT * FROM system_views.coordinator_write_latency",
}

Row = dict[str, Any]
Tables = dict[str, list[Row]]
"""A node's rows by query name. A table that the node lacks or does not permit is absent."""


class Inspector:
    """A source of snapshots of one cluster. Use it from one thread at a time."""

    def __init__(
        self, connection: Connection, name: str, hints_directory: HintsDirectory | None = None
    ) -> None:
        """Create an inspector. `hints_directory` is for nodes that run on this host."""
        self._hints_directory = hints_directory
        self._connection = connection
        self._name = name

    def snapshot(
        self, *, timeout_s: float = TIMEOUT_S, activity: bool = True, probe_all: bool = False
    ) -> ClusterSnapshot:
        """Query every node. A node that does not respond within `timeout_s` gets a `problem`.

        `activity` includes repairs and request counts. `probe_all` confirms every link, and not
        only those that look broken. Raises `ClusterUnreachableError` if the session cannot be
        opened.
        """
        hosts = self._connection.hosts()
        queries = _HEALTH_QUERIES | _ACTIVITY_QUERIES if activity else _HEALTH_QUERIES
        tables, problems = self._query(hosts, queries, timeout_s)
        nodes = {
            name: NodeReport(
                name,
                join_address(host.endpoint.address, host.endpoint.port),
                host.datacenter,
                host.rack,
                host.release_version,
                problems.get(name),
            )
            for name, host in hosts.items()
        }
        names = {str(host.host_id): name for name, host in hosts.items()}
        for host_id, node in self._joining_nodes(tables.values(), names).items():
            names[host_id], nodes[node.name] = node.name, node
        for name, rows in tables.items():
            nodes[name] = _with_tables(nodes[name], rows, names)
        ring = read_ring(self._connection, self._name)
        snapshot = ClusterSnapshot(time.monotonic(), nodes, ring)
        doubted = _doubted_links(snapshot, tables, names)
        links = [link for link in permutations(hosts, 2) if link[0] in tables]
        verdicts = probe_links(
            self._connection,
            [link for link in links if probe_all or link in doubted],
            doubted,
            timeout_s,
        )
        for link in doubted.union(verdicts):
            observer, peer = link
            views = dict(nodes[observer].gossip or {})
            if peer in views:
                views[peer] = views[peer]._replace(liveness=verdicts.get(link, "suspect"))
                nodes[observer] = nodes[observer]._replace(gossip=views)
        for name in tables:
            nodes[name] = nodes[name]._replace(hints=self._all_hints(nodes[name], names))
        return snapshot

    def _all_hints(
        self, node: NodeReport, names: Mapping[str, str]
    ) -> tuple[PendingHints, ...] | None:
        """Account for the open hint files, which CQL does not list."""
        if self._hints_directory is not None:
            return read_hint_files(self._hints_directory(node.name), names)
        return with_unlisted_hints(node)

    def hint_delay_s(self) -> float:
        """Return the longest time until a snapshot shows a new hint for a reachable target."""
        query = "SELECT value FROM system_views.settings WHERE name = 'hints_flush_period'"
        tables, _ = self._query(self._connection.hosts(), {"period": query}, TIMEOUT_S)
        periods = (row["value"] for rows in tables.values() for row in rows.get("period", ()))
        flush_s = max(
            (parse_duration(period, option="hints_flush_period") for period in periods),
            default=DEFAULT_HINT_FLUSH_S,
        )
        return flush_s if self._hints_directory else flush_s + CLOSE_INTERVAL_S

    def _query(
        self, hosts: Mapping[str, Host], queries: Mapping[str, str], timeout_s: float
    ) -> tuple[dict[str, Tables], dict[str, str]]:
        """Query the nodes concurrently.

        Return the tables of the nodes that responded, and a description of the problem for the
        rest.
        """
        session = self._connection.session
        self._connection.wait_for_pools(hosts.values(), timeout_s)
        connected = session.get_pool_state()
        problems = {
            name: _connect_problem(session, host)
            for name, host in hosts.items()
            if host not in connected
        }
        futures = {
            name: {
                table: session.execute_async(
                    SimpleStatement(query, FallthroughRetryPolicy(), fetch_size=None),
                    host=host,
                    timeout=timeout_s,
                )
                for table, query in queries.items()
            }
            for name, host in hosts.items()
            if name not in problems
        }
        tables = {}
        for name, pending in futures.items():
            try:
                tables[name] = _collect(pending)
            except UnavailableError as error:
                problems[name] = error.message
        return tables, problems

    def _joining_nodes(
        self, tables: Iterable[Tables], known: Mapping[str, str]
    ) -> dict[str, NodeReport]:
        """Return the bootstrapping nodes by host ID. Only gossip lists them."""
        joining = {}
        for row in (row for rows in tables for row in rows.get("gossip", ())):
            endpoint = row.get("native_address_and_port")
            if endpoint and row["host_id"] not in known and (_status(row) or "").startswith("BOOT"):
                joining[row["host_id"]] = NodeReport(
                    self._connection.name_at(*split_server(endpoint)),
                    endpoint,
                    row["dc"],
                    row["rack"],
                    row["release_version"],
                    "does not accept CQL connections while it bootstraps",
                )
        return joining


def _connect_problem(session: Session, host: Host) -> str:
    error = session.cluster.connect_errors.get(host.endpoint)
    return str(error) if isinstance(error, LoginUncheckedError) else "cannot connect over CQL"


def _collect(futures: Mapping[str, Any]) -> Tables:
    """Wait for one node's queries. Raises `UnavailableError` if the node does not respond."""
    tables = {}
    for table, future in futures.items():
        try:
            result = future.result()
        except DRIVER_ERRORS as error:
            if isinstance(error, InvalidRequest | Unauthorized) and not is_auth_outage(error):
                continue  # The snapshot reports the table's contents as unknown.
            raise translate_error(error, future, writes=False) from error
        tables[table] = [dict(zip(result.column_names, row, strict=True)) for row in result]
    return tables


def _with_tables(node: NodeReport, tables: Tables, names: Mapping[str, str]) -> NodeReport:
    """Fill in a node's report. `names` maps host IDs to node names."""
    if "gossip" in tables:
        rows = (row for row in tables["gossip"] if row["host_id"] in names)
        node = node._replace(gossip={names[row["host_id"]]: _peer_view(row) for row in rows})
    if "hints" in tables:
        node = node._replace(hints=tuple(_pending_hints(row, names) for row in tables["hints"]))
    if "repairs" in tables:
        node = node._replace(repairs=tuple(map(_repair, tables["repairs"])))
    if "validations" in tables:
        node = node._replace(validations=tuple(map(_validation, tables["validations"])))
    return node._replace(
        reads=_request_counts(tables.get("reads"), node.version),
        writes=_request_counts(tables.get("writes"), node.version),
    )


def _status(row: Row) -> str | None:
    status: str | None = row.get("status_with_port") or row.get("status")
    return status.partition(",")[0] if status else None


def _peer_view(row: Row) -> PeerView:
    status, load = _status(row), row.get("load")
    return PeerView(
        "left" if status in _GONE else "up",
        row["generation"],
        row["heartbeat"],
        status,
        int(float(load)) if load else None,
    )


def _pending_hints(row: Row, names: Mapping[str, str]) -> PendingHints:
    age = datetime.now(UTC) - row["oldest"].replace(tzinfo=UTC)
    host_id = str(row["host_id"])
    age_ms = max(0, round(age.total_seconds() * 1000))
    return PendingHints(names.get(host_id, host_id), row["files"], age_ms)


def _repair(row: Row) -> Repair:
    return Repair(
        str(row["id"]),
        row["keyspace_name"],
        row["status"],
        bool(row["completed"]),
        row["duration_millis"],
        row["failure_cause"] or row["success_message"],
        round(unix_time_from_uuid1(row["id"]) * 1000),
    )


def _validation(row: Row) -> Validation:
    return Validation(
        str(row["repair_id"]), row["table_name"], bool(row["completed"]), row["progress_percentage"]
    )


def _request_counts(rows: list[Row] | None, version: str | None) -> RequestCounts | None:
    if rows is None:
        return None
    rows = [row for row in rows if row["keyspace_name"] not in SYSTEM_KEYSPACES]
    busiest = max(rows, key=lambda row: (row["per_second"], row["count"]), default={})
    scale = 1000 if version and version.startswith(_LATENCY_IN_SECONDS) else 1
    return RequestCounts(
        sum(row["count"] for row in rows),
        scale * (busiest.get("p50th_ms") or 0) or None,
        scale * (busiest.get("p99th_ms") or 0) or None,
    )


def _doubted_links(
    snapshot: ClusterSnapshot, tables: Mapping[str, Tables], names: Mapping[str, str]
) -> set[Link]:
    """Return the links that show a sign of lost contact."""
    newest = {name: snapshot.newest_view(name) for name in snapshot.nodes}
    doubted = set()
    for observer, rows in tables.items():
        connected = {
            (link["address"], link["port"])
            for link in rows.get("links", ())
            if link["active_connections"]
        }
        for row in rows.get("gossip", ()):
            peer = names.get(row["host_id"], observer)
            latest = newest[peer]
            if peer == observer or latest is None or _status(row) in _GONE:
                continue
            is_joining = (latest.status or "").startswith("BOOT")
            if (
                not (snapshot.nodes[peer].responded or is_joining)
                or (row["address"], row["port"]) not in connected
                or row["generation"] != latest.generation
                or latest.heartbeat - row["heartbeat"] > HEARTBEAT_LAG_MAX
            ):
                doubted.add((observer, peer))
    return doubted
