"""The statements on the records table, which has the same schema as for `--target`."""

import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import NamedTuple

from cassandra import ConsistencyLevel
from cassandra.cluster import ResultSet
from cassandra.pool import Host
from cassandra.query import BoundStatement, PreparedStatement

from kvctl.client.arguments import as_bytes, check_key, check_timeout
from kvctl.client.operations import (
    DELETE,
    GET,
    PUT,
    AnyOptions,
    Operation,
    Support,
    requested_expiry,
    wrong_type_error,
)
from kvctl.client.request_builder import QUORUM_NAMES_HINT
from kvctl.engine.capabilities import Capability, UnsupportedError
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.conditions import ConditionalWrites, conditional_queries
from kvctl.extensions.cassandra.connection import LIMITS, Connection
from kvctl.extensions.cassandra.results import unsupported
from kvctl.extensions.targets.cassandra import schema
from kvctl.extensions.targets.cassandra.attempts import Kind, Request
from kvctl.extensions.targets.cassandra.connection import apply_schema
from kvctl.extensions.targets.cassandra.failures import DRIVER_ERRORS
from kvctl.extensions.targets.cassandra.levels import named_level
from kvctl.extensions.targets.cassandra.paging import TableScan
from kvctl.extensions.targets.cassandra.statements import (
    Writes,
    prepare_on_any_node,
    setup_error,
    write_queries,
)
from kvctl.extensions.targets.cassandra.target import level_for_quorum
from kvctl.extensions.targets.cassandra.ttl import TTL_COLUMNS, ttl_until
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum, quorum_size
from kvctl_node.errors import InvalidRequestError, TooLargeError, UnavailableError

_CELL_COLUMNS = f"value, writetime(value), {TTL_COLUMNS}"
"""The selectors for the arguments of `Cell.from_row`."""
_SUPPORT = Support(
    "Cassandra",
    {
        GET: "r level mode via timeout_s explain",
        PUT: "w level mode via timeout_s ttl_s expires_ms if_absent if_value",
        DELETE: "w level mode via timeout_s if_value",
    },
    UnsupportedError,
)


def key_bytes(key: str | bytes) -> bytes:
    """Validate a key and return it as bytes. Raises `InvalidRequestError`."""
    key = as_bytes(key, "key")
    _check_size("key", key, LIMITS.key_bytes_max)
    check_key(key, LIMITS.key_bytes_max)
    return key


def value_bytes(value: str | bytes, what: str = "value") -> bytes:
    """Validate a value and return it as bytes. Raises `InvalidRequestError`."""
    value = as_bytes(value, what)
    _check_size(what, value, LIMITS.value_bytes_max)
    return value


def absolute_expiry(options: AnyOptions) -> int | None:
    """Validate the expiry of a put and return it as a Unix time. Raises `InvalidRequestError`."""
    if (expiry := requested_expiry(options)) is None:
        return None
    expires_ms = expiry.ms + (int(time.time() * 1000) if expiry.is_relative else 0)
    ttl_until(expires_ms)  # This rejects a TTL beyond Cassandra's limit.
    return expires_ms


def _check_size(what: str, content: bytes, limit: int) -> None:
    if len(content) > limit:
        raise TooLargeError(f"{what} is too large: {len(content)} bytes (the limit is {limit})")


def check_options(operation: Operation, options: AnyOptions) -> None:
    """Validate a request. Raises `UnsupportedError` for what Cassandra would have to ignore."""
    if options.get("mode") not in (None, "strict"):
        raise unsupported(Capability.QUORUM_MODES)
    if options.get("context") is not None or options.get("blind"):
        raise unsupported(Capability.SIBLINGS)
    if options.get("repair", "async") != "async":
        raise unsupported(Capability.READ_REPAIR_MODES)
    if options.get("if_revision") is not None:
        raise unsupported(Capability.REVISIONS)
    _SUPPORT.validate(operation, options)


class Statements(NamedTuple):
    """The prepared statements of a client. Each request sets its own consistency level."""

    read: PreparedStatement
    writes: Writes[PreparedStatement]
    transactions: ConditionalWrites[PreparedStatement]
    records: PreparedStatement
    keys: PreparedStatement


class RequestSettings(NamedTuple):
    """How to send a request, once its options are validated and combined with the defaults."""

    consistency: str
    timeout_s: float
    via: str | None
    host: Host | None
    """The node that `via` names."""


class RecordTable:
    """One client's access to the table. No method blocks once it `is_ready`."""

    def __init__(
        self,
        connection: Connection,
        timeout_s: float,
        level: str | None,
        note: Callable[[str], None],
    ) -> None:
        self.closed = False
        self.connection = connection
        self._timeout_s = timeout_s
        self._default_level = "QUORUM" if level is None else named_level(level)
        self._note = note
        self._statements: Statements | None = None
        self._has_noted_absence = False

    def consistency(self, option: str, quorum: Quorum | None, level: str | None = None) -> str:
        """Return the CQL consistency level for a request's `r` or `w`, or for its `level`."""
        self._check_open()
        if quorum is None:
            return self._default_level if level is None else named_level(level)
        if level is not None:
            raise InvalidRequestError(f"`level` and `{option}` cannot be used together")
        if not (quorum in QUORUM_NAMES or isinstance(quorum, int)):
            raise wrong_type_error(quorum, f"`{option}` must be an integer", QUORUM_NAMES_HINT)
        n = self.connection.replication_factor
        if quorum_size(quorum, n) not in range(1, n + 1):
            raise InvalidRequestError(
                f"{option} must be between 1 and N={n}, not {quorum!r}",
                hint=f"use a quorum no larger than the replication factor ({n})",
            )
        return level_for_quorum(f"-{option}", quorum, n)

    def settings(self, quorum: str, options: AnyOptions) -> RequestSettings:
        """Validate the options that all requests have. `quorum` is either `r` or `w`."""
        consistency = self.consistency(quorum, options.get(quorum), options.get("level"))
        via, timeout_s = options.get("via"), options.get("timeout_s")
        timeout_s = self._timeout_s if timeout_s is None else check_timeout(timeout_s)
        host = None if via is None else self.connection.host(via)
        return RequestSettings(consistency, timeout_s, via, host)

    def _check_open(self) -> None:
        if self.closed:
            raise InvalidRequestError("the client is closed")
        self.connection.owner.check()

    # ------------------------------------------------------------------ setup

    @property
    def is_ready(self) -> bool:
        """Whether the session is open, the table exists and the statements are prepared."""
        return self._statements is not None

    def open(self) -> Statements | None:
        """Return the statements, or None if the table does not exist.

        Raises `InvalidRequestError` if the table is incompatible.
        """
        if self._statements is None:
            if not self._missing_schema():
                self._statements = self._prepare()
            elif not self._has_noted_absence:
                self._has_noted_absence = True
                self._note(f"table {self._name} does not exist; the first write creates it")
        return self._statements

    def create(self) -> Statements:
        """Return the statements, after creating the keyspace and table if they are missing."""
        if self._statements is None:
            definitions = self._missing_schema()
            for definition in definitions:
                self._note(f"{definition};")
            apply_schema(self.connection.session, definitions)
            self._statements = self._prepare()
        return self._statements

    def _missing_schema(self) -> list[str]:
        connection = self.connection
        if schema.missing_definition(connection.metadata, connection.keyspace):
            # Another client may have just created the table, and schema events arrive late.
            cluster, keyspace = connection.session.cluster, connection.keyspace
            try:
                cluster.refresh_keyspace_metadata(keyspace, max_schema_agreement_wait=0)
                if connection.has_keyspace:
                    cluster.refresh_table_metadata(keyspace, schema.TABLE, 0)
            except DRIVER_ERRORS as error:
                raise setup_error(connection.session, error, _unreachable_error) from error
        return schema.missing_definition(connection.metadata, connection.keyspace)

    def _prepare(self) -> Statements:
        """Prepare all statements at once.

        The driver blocks while it prepares one, for ten seconds if the node hangs, so a later
        request must never depend on that.
        """
        session, table = self.connection.session, self._name
        prepare = partial(prepare_on_any_node, session)
        try:
            return Statements(
                read=prepare(f"SELECT {_CELL_COLUMNS} FROM {table} WHERE key = ?"),
                writes=Writes(*map(prepare, write_queries(table))),
                transactions=ConditionalWrites(*map(prepare, conditional_queries(table))),
                records=prepare(f"SELECT key, {_CELL_COLUMNS} FROM {table}"),
                keys=prepare(f"SELECT key FROM {table}"),
            )
        except DRIVER_ERRORS as error:
            # A node lists a new table in its schema shortly before it accepts statements on it.
            if f"table {schema.TABLE} does not exist" in str(error):
                raise UnavailableError(
                    f"table {table} is being created or dropped", hint="try again in a moment"
                ) from error
            raise setup_error(session, error, _unreachable_error) from error

    @property
    def _name(self) -> str:
        return schema.table_name(self.connection.keyspace)

    # ------------------------------------------------------------------ requests

    def send(
        self, statement: BoundStatement, kind: Kind, settings: RequestSettings
    ) -> Future[ResultSet]:
        """Start a request, and return a future for its rows or its `StoreError`."""
        self._check_open()
        statement.consistency_level = ConsistencyLevel.name_to_value[settings.consistency]
        request = Request(
            self.connection.session,
            statement,
            kind,
            timeout_s=settings.timeout_s,
            host=settings.host,
            unreachable=partial(_unreachable_error, via=settings.via),
        )
        return request.send()

    def scan(self, options: AnyOptions, *, keys_only: bool) -> TableScan | None:
        """Start a scan, or return None if the table does not exist.

        Each row has the key, followed by the arguments of `Cell.from_row` unless `keys_only`.
        """
        settings = self.settings("r", options)
        if (statements := self.open()) is None:
            return None
        prepared = statements.keys if keys_only else statements.records

        def bind() -> BoundStatement:
            self._check_open()
            statement = prepared.bind(())
            statement.consistency_level = ConsistencyLevel.name_to_value[settings.consistency]
            return statement

        if settings.via is None:
            # A scan that loses every node raises `UnavailableError`, which programs rely on.
            return TableScan(self.connection.session, bind)
        unreachable = partial(_unreachable_error, via=settings.via)
        return TableScan(self.connection.session, bind, settings.host, unreachable)


def _unreachable_error(message: str, via: str | None = None) -> ClusterUnreachableError:
    return ClusterUnreachableError(
        message if via is None else f"cannot connect to {via}",
        hint=Advice("run {} to see the state of each node", ("status",)),
        nodes=() if via is None else (via,),
    )
