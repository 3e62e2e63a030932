"""The engine for any Cassandra cluster, given by URL.

It uses CQL alone, and cannot stop, break or reconfigure nodes. The driver is optional and slow to
import, so the modules that need it are imported on first use.
"""

# ruff: noqa: PLC0415

from functools import partial
from typing import TYPE_CHECKING

from kvctl.engine import roles
from kvctl.engine.capabilities import Capability, UnsupportedError, describe_usage
from kvctl.extensions.targets.fault_schedule import FaultKind
from kvctl.extensions.targets.registry import open_target, require_cassandra_driver
from kvctl.text.node_names import summarize_list
from kvctl.text.store_url import StoreUrl, parse_url, printable_url
from kvctl_node.advice import Advice, Hint, Words
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from kvctl.client import GetResult
    from kvctl.client.async_client import AsyncClient
    from kvctl.engine.base import EngineOptions
    from kvctl.engine.node_survey import Survey
    from kvctl.engine.reports import ClusterStatus
    from kvctl.extensions.cassandra.client import CassandraClient
    from kvctl.extensions.cassandra.connection import Connection
    from kvctl.extensions.cassandra.hint_files import HintsDirectory
    from kvctl.extensions.cassandra.inspection import Inspector
    from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
    from kvctl.extensions.cassandra.token_ring import TokenRing
    from kvctl.extensions.targets.target import RequestOptions, Target
    from kvctl.schemas.cluster import BeliefDocument, UnavailableKeyspace
    from kvctl.schemas.replication import HintFilesDocument
    from kvctl_node.config import ClusterConfig
    from kvctl_node.protocol.link_fault import Link

_STATUS_TIMEOUT_MIN_S = 2.0
_NEEDS_OWN_CLUSTER = frozenset(
    need.feature
    for need in (
        roles.ClusterControl,
        roles.NodeControl,
        roles.MembershipControl,
        Capability.CAPACITIES,
        roles.NetworkFaults,
        roles.Repair,
        roles.Logs,
        roles.Environment,
        roles.Nodetool,
        roles.Settings,
        roles.StorageControl,
    )
)


class CassandraEngine(roles.Surveys):
    """A Cassandra cluster that kvctl reaches as an ordinary client.

    A subclass for a cluster that kvctl runs overrides `name`, `url` and `node_name`.
    """

    label = "Cassandra"
    capabilities = frozenset(
        {Capability.EXPIRY, Capability.LOAD, Capability.KEYSPACES, Capability.DASHBOARD}
    )

    def __init__(self, options: EngineOptions) -> None:
        self._options = options
        self._connection: Connection | None = None
        self._has_noted_keyspace = False
        self._keyspace: str | None = None
        self._table: str | None = None
        self._connect_timeout_s: float | None = None

    def unsupported(self, feature: str, usage: str | Words = "") -> UnsupportedError:
        subject = describe_usage(usage) or feature
        if feature in _NEEDS_OWN_CLUSTER and "://" in self.name:
            return UnsupportedError(
                f"cannot use {subject}: kvctl did not start this cluster",
                hint="use the cluster's own tools, such as nodetool, or see `kvctl help cassandra` "
                "for how to start a local cluster",
            )
        if feature == Capability.BENCH.feature:
            return UnsupportedError(
                f"cannot use {subject} without --target: kvctl did not start this "
                "cluster, which may be in production"
            )
        if not usage:
            return super().unsupported(feature)
        # Name the engine, because Cassandra itself does have backups, metrics and settings.
        return UnsupportedError(
            f"cannot use {subject}: the Cassandra engine does not support {feature}",
            hint=self._alternative(usage),
        )

    def _alternative(self, usage: str | Words) -> Hint:
        """Return the hint for an unsupported command, or "" if nothing replaces it."""
        if usage == ("backup",):
            is_local = isinstance(self, roles.Nodetool)
            snapshot = "kvctl nodetool NODE -- snapshot" if is_local else "nodetool snapshot"
            return f"run `kvctl dump > FILE` to export the records, or `{snapshot}` for each node"
        if usage == ("restore",):
            load = ("load", "DIR/records.jsonl.gz")
            return Advice("run {} to import the records of a backup", load)
        if usage == ("ring", "--compare"):
            return Advice(
                "the comparison needs the built-in engine's table of token ranges; run {} to see "
                "how even Cassandra's tokens are",
                ("ring",),
            )
        if usage[-1] == "--dry-run":
            return Advice(
                "the prediction models the built-in engine; once the fault is active, run {} to "
                "see which quorums are missing",
                ("status",),
            )
        if usage == ("update",):
            return Advice(
                "use {}, which is safe only if every write to the key is conditional (see {})",
                ("put", "KEY", "NEW", "--if-value", "OLD"),
                ("help", "cassandra", "conditional", "writes"),
            )
        return ""

    # ------------------------------------------------------------------ identity

    @property
    def name(self) -> str:
        return printable_url(self._options.cluster or "")

    @property
    def url(self) -> StoreUrl:
        """The contact points, credentials and keyspace."""
        return parse_url(self._options.cluster or "")

    def node_name(self, address: str, port: int) -> str | None:
        """Return the name of the node at a CQL address, or None to name it by that address."""
        return None

    @property
    def config(self) -> ClusterConfig:
        return self.connection.config(self.name)

    @property
    def connection(self) -> Connection:
        """The connection for inspection, which stays open until `close`."""
        if self._connection is None or self._connection.owner.is_other_process:
            self._connection = self._new_connection(
                self.url, keyspace=self._keyspace, timeout_s=self._connect_timeout_s
            )
        return self._connection

    def _new_connection(
        self,
        url: StoreUrl,
        dc: str | None = None,
        *,
        keyspace: str | None = None,
        timeout_s: float | None = None,
    ) -> Connection:
        require_cassandra_driver()
        from kvctl.extensions.cassandra.connection import Connection

        return Connection(url, self.node_name, dc=dc, keyspace=keyspace, timeout_s=timeout_s)

    def close(self) -> None:
        """Close the connection. The engine reconnects if it is used again."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    # ------------------------------------------------------------------ data

    def connect(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> CassandraClient:
        from kvctl.client.operations import reject_allow_stale

        reject_allow_stale(allow_stale)
        # Connect as an application does, so that faults on client links apply.
        url = self.url._replace(direct_host="")
        level = url.parameter("level") if level is None else level
        connection = self._new_connection(url, dc)
        from kvctl.extensions.cassandra.client import CassandraClient

        return CassandraClient(
            connection, self.name, timeout_s=timeout_s, level=level, note=self._note
        )

    def connect_async(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> AsyncClient:
        from kvctl.client.arguments import check_timeout
        from kvctl.client.operations import reject_allow_stale
        from kvctl.extensions.cassandra.async_client import AsyncCassandraClient
        from kvctl.extensions.targets.cassandra.levels import named_level

        check_timeout(timeout_s)
        reject_allow_stale(allow_stale)
        if level is not None:
            named_level(level)
        engine = self._pinned()
        connect = partial(engine.connect, timeout_s=timeout_s, dc=dc, level=level)
        return AsyncCassandraClient(engine.name, connect)

    def _pinned(self) -> CassandraEngine:
        """Return an engine for this cluster, even if the default cluster changes later.

        Raises `StoreError` if the cluster's name or URL is invalid.
        """
        parse_url(self._options.cluster or "")
        return self

    def require_records_table(self) -> None:
        keyspace, keyspaces = self.connection.keyspace, self.connection.metadata.keyspaces
        from kvctl.extensions.targets.cassandra.schema import SYSTEM_KEYSPACES, TABLE

        if keyspace not in keyspaces:
            hint = "check the keyspace in the URL"
            if others := sorted(keyspaces.keys() - SYSTEM_KEYSPACES):
                hint += f"; the cluster has {summarize_list(others)}"
            raise InvalidRequestError(f"keyspace {keyspace!r} does not exist", hint=hint)
        if keyspaces[keyspace].tables and TABLE not in keyspaces[keyspace].tables:
            raise InvalidRequestError(
                f"keyspace {keyspace!r} has no table {TABLE!r}, and kvctl reads no other",
                hint="use cqlsh's COPY TO to export another table",
            )

    def explain_read(self, result: GetResult) -> Sequence[str]:
        from kvctl.extensions.cassandra.query_trace import explain_trace

        return explain_trace(result)

    def check_target(self, options: RequestOptions) -> Target:
        """Return a target for `kvctl check`.

        It has no process faults, because those need a cluster that kvctl started.
        """
        target = open_target(self._options.cluster or "", options)
        target.fault_kinds &= {FaultKind.CLOCK}
        return target

    # ------------------------------------------------------------------ inspection

    def inspect_keyspace(self, keyspace: str | None, table: str | None = None) -> None:
        self.close()
        self._keyspace, self._table = keyspace, table

    def inspector(self) -> Inspector:
        """Return a source of snapshots that uses this engine's connection."""
        connection = self.connection
        from kvctl.extensions.cassandra.inspection import Inspector

        return Inspector(connection, self.name, self.hints_directory())

    def hints_directory(self) -> HintsDirectory | None:
        """Return a function that locates a node's hint files, if they are on this host."""
        return None

    def cut_links(self) -> Collection[Link] | None:
        """Return the links that injected faults block, or None if the faults are unknown."""
        return None

    def snapshot(self, timeout_s: float | None = None) -> ClusterSnapshot:
        """Return a snapshot without repairs and request counts.

        `timeout_s` limits both connecting to a node and waiting for its response.
        """
        self._connect_timeout_s = timeout_s
        inspector = self.inspector()
        from kvctl.extensions.cassandra.inspection import TIMEOUT_S

        return inspector.snapshot(timeout_s=timeout_s or TIMEOUT_S, activity=False)

    def status(self, *, timeout_s: float) -> ClusterStatus:
        """Run a health check, in which nodes get at least two seconds to respond."""
        from kvctl.extensions.cassandra.reports import cluster_status

        snapshot = self.snapshot(timeout_s if timeout_s > _STATUS_TIMEOUT_MIN_S else None)
        self._note_missing_keyspace()
        return cluster_status(snapshot, self._unavailable(snapshot))

    def _unavailable(self, snapshot: ClusterSnapshot) -> tuple[UnavailableKeyspace, ...]:
        from kvctl.extensions.cassandra.availability import (
            reachable_nodes,
            unavailable_keyspaces,
            unobserved_nodes,
        )
        from kvctl.extensions.cassandra.token_ring import read_placements

        reachable = reachable_nodes(snapshot, self.cut_links() or ())
        return unavailable_keyspaces(
            read_placements(self.connection), reachable, unobserved_nodes(snapshot)
        )

    def ring(self, *, timeout_s: float) -> TokenRing:
        from kvctl.extensions.cassandra.token_ring import read_ring

        self._note_missing_keyspace()
        return self._with_key_types(read_ring(self.connection, self.name))

    def _with_key_types(self, ring: TokenRing) -> TokenRing:
        """Parse keys by the tables' types if a keyspace or table was chosen, or else as text."""
        from kvctl.extensions.cassandra.token_ring import with_typed_keys

        if (self._keyspace, self._table) == (None, None):
            return ring
        return with_typed_keys(ring, self.connection, self._table)

    def gossip(
        self, *, timeout_s: float | None = None
    ) -> Mapping[str, Mapping[str, BeliefDocument]]:
        from kvctl.extensions.cassandra.reports import gossip_views

        return gossip_views(self.snapshot(timeout_s))

    def hints(self, *, timeout_s: float | None = None) -> HintFilesDocument:
        from kvctl.extensions.cassandra.reports import pending_hints

        return pending_hints(self.snapshot(timeout_s))

    def survey(self) -> Survey:
        from kvctl.extensions.cassandra.reports import cluster_survey

        snapshot = self.inspector().snapshot()
        snapshot = snapshot._replace(ring=self._with_key_types(snapshot.ring))
        return cluster_survey(snapshot, self._keyspace_caveat(), self._unavailable(snapshot))

    def wait(self, condition: str, *, timeout_s: float) -> float:
        from kvctl.extensions.cassandra.wait_conditions import wait_for

        return wait_for(self.inspector(), condition, self.cut_links, timeout_s=timeout_s)

    def _note_missing_keyspace(self) -> None:
        if not self._has_noted_keyspace and (caveat := self._keyspace_caveat()):
            self._has_noted_keyspace = True
            self._note(caveat)

    def _keyspace_caveat(self) -> str | None:
        if self.connection.has_keyspace:
            return None
        return (
            f"keyspace {self.connection.keyspace!r} does not exist; showing the replication "
            "that the first write would create it with"
        )

    def _note(self, message: str) -> None:
        self._options.caller.notify(message)
