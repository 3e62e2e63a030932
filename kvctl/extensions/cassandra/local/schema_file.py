"""Applying the CQL file of `up --schema`, and returning a cluster to it between tests.

The cluster records which statements have run, and a digest of each object that existed afterward.
That makes `up` idempotent, and lets a reset choose the cheapest way back:

* If the objects are unchanged, it drops any new ones, truncates the tables and repeats the file's
  writes.
* Otherwise, it drops everything and runs the file again.
"""

# ruff: noqa: PLC0415 - the driver is optional and slow to import

import hashlib
import re
from collections.abc import Sequence
from itertools import dropwhile
from typing import Any

from kvctl.extensions.cassandra.local.cluster_directory import AppliedSchema, LocalCluster
from kvctl.extensions.cassandra.local.cql_file import Statement
from kvctl.extensions.cassandra.local.keyspace import (
    DEFAULT_LOGIN,
    KEYSPACE,
    OWN_ROLE,
    cql_session,
    ensure_keyspace,
    truncate_tables,
)
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError

Objects = dict[str, str]
"""A digest of each object's definition, in creation order, by a name such as `TABLE shop.users`."""

_OWN_OBJECTS = {f"KEYSPACE {KEYSPACE}", f"TABLE {KEYSPACE}.records"}
_ROOTS = ("KEYSPACE ", "ROLE ")
_WRITES = frozenset({"INSERT", "UPDATE", "DELETE", "BEGIN", "TRUNCATE"})
_POSITION = re.compile(r"line (\d+):-?\d+ ")
_NEEDED_SETTINGS = {
    "Materialized views are disabled": "materialized_views_enabled=true",
    "User-defined functions are disabled": "user_defined_functions_enabled=true",
    "SASI indexes are disabled": "sasi_indexes_enabled=true",
    "dynamic data masking is not enabled": "dynamic_data_masking_enabled=true",
    "logged in and not anonymous": "authenticator=PasswordAuthenticator",
    "not supported by AllowAllAuthorizer": "authorizer=CassandraAuthorizer",
}
"""The setting that a statement needs, by part of the error that Cassandra reports without it."""


def apply_file(cluster: LocalCluster, statements: Sequence[Statement]) -> None:
    """Run the statements that have not run yet. The caller holds the lock. Raises `StoreError`."""
    applied = cluster.state.schema or AppliedSchema()
    with cql_session(cluster) as session:
        ensure_keyspace(cluster, session)
        objects = _describe(session)
        done = 0
        if applied.objects.keys() <= objects.keys():  # Otherwise, it was dropped or wiped.
            for recorded, statement in zip(applied.statements, statements, strict=False):
                if recorded != _digest(statement.text):
                    break
                done += 1
        if done == len(statements):
            cluster.caller.notify("the schema is up to date")
            return
        continues = applied.is_exact and done == len(applied.statements)
        is_exact = objects == applied.objects if continues else objects.keys() == _OWN_OBJECTS
        _apply(cluster, session, statements, done, is_exact=is_exact and (continues or not done))
    count = pluralize(len(statements) - done, "statement")
    cluster.caller.notify(f"applied {count} from {escape_unprintable(str(statements[0].path))}")


def restore_schema(cluster: LocalCluster, statements: Sequence[Statement]) -> None:
    """Leave only the objects and rows that the statements create.

    All nodes must be up, and the caller holds the lock. Raises `StoreError`.
    """
    from kvctl.extensions.targets.cassandra.connection import apply_schema

    applied = cluster.state.schema or AppliedSchema()
    with cql_session(cluster) as session:
        objects = _describe(session)
        added = [name for name in reversed(objects) if name not in applied.objects]
        keyspaces = {name.split()[1] for name in added if name.startswith("KEYSPACE ")}
        added = [name for name in added if _keyspace_of(name) not in keyspaces]
        if (
            applied.is_exact
            and applied.statements == [_digest(statement.text) for statement in statements]
            and applied.objects.items() <= objects.items()
            and not any(name.startswith(("FUNCTION ", "AGGREGATE ")) for name in added)
            and _can_repeat_writes(statements)
        ):
            apply_schema(session, [f"DROP {name}" for name in added])
            truncate_tables(session)
            writes = [
                statement for statement in statements if statement.keyword in (*_WRITES, "USE")
            ]
            _run(session, writes, [])
            return
        roots = [name for name in objects if name.startswith(_ROOTS)]
        apply_schema(session, [f"DROP {name}" for name in roots])
        ensure_keyspace(cluster, session)
        _apply(cluster, session, statements, 0, is_exact=True)


def _keyspace_of(name: str) -> str:
    """Return the keyspace that contains an object, or "" for a keyspace or role."""
    is_root = name.startswith(_ROOTS)
    return "" if is_root else name.partition(".")[0].split()[-1]


def _can_repeat_writes(statements: Sequence[Statement]) -> bool:
    """Return False if a later statement may have changed a table that the file writes to."""
    rest = dropwhile(lambda statement: statement.keyword not in _WRITES, statements)
    return not any(statement.keyword in ("ALTER", "DROP") for statement in rest)


def _apply(
    cluster: LocalCluster,
    session: Any,
    statements: Sequence[Statement],
    done: int,
    *,
    is_exact: bool,
) -> None:
    """Run all but the first `done` statements, and record how far they got."""
    uses = [statement for statement in statements[:done] if statement.keyword == "USE"][-1:]
    completed: list[Statement] = []
    try:
        _run(session, [*uses, *statements[done:]], completed)
    finally:
        ran = [*statements[:done], *completed[len(uses) :]]
        applied = cluster.state.schema = AppliedSchema(
            [_digest(statement.text) for statement in ran]
        )
        cluster.save()
        applied.objects, applied.is_exact = _describe(session), is_exact
        cluster.save()


def _run(session: Any, statements: Sequence[Statement], completed: list[Statement]) -> None:
    """Run statements in the `kvctl` keyspace, and append each one to `completed`."""
    from kvctl.extensions.targets.cassandra.connection import apply_schema

    apply_schema(session, [f"USE {KEYSPACE}"])
    for statement in statements:
        try:
            _execute(session, statement.text)
        except StoreError as error:
            raise _located(error, statement) from error
        completed.append(statement)


def _execute(session: Any, text: str) -> None:
    """Run a statement once, on all replicas if the cluster has that many. Raises `StoreError`."""
    from cassandra import AlreadyExists, ConsistencyLevel, Unauthorized, Unavailable
    from cassandra.policies import FallthroughRetryPolicy
    from cassandra.protocol import RequestValidationException, SyntaxException
    from cassandra.query import SimpleStatement

    from kvctl.extensions.targets.cassandra.connection import SCHEMA_TIMEOUT_S, wait_for_result

    rejections = (AlreadyExists, RequestValidationException, SyntaxException, Unauthorized)
    for level in (ConsistencyLevel.ALL, ConsistencyLevel.QUORUM, ConsistencyLevel.ONE):
        query = SimpleStatement(text, FallthroughRetryPolicy(), consistency_level=level)
        future = session.execute_async(query, timeout=SCHEMA_TIMEOUT_S)
        try:
            wait_for_result(future, writes=True)
        except StoreError as error:
            if isinstance(error.__cause__, rejections):
                reason = getattr(error.__cause__, "message", error.message)
                raise InvalidRequestError(reason) from error
            if level == ConsistencyLevel.ONE or not isinstance(error.__cause__, Unavailable):
                raise
        else:
            if not future.is_schema_agreed:
                raise IndeterminateError("the change has not reached all nodes")
            return


def _located(error: StoreError, statement: Statement) -> StoreError:
    """Return the error with its line in the file, and a hint."""
    line, message = statement.line, error.message
    if position := _POSITION.match(message):  # A syntax error counts from the statement's start.
        line, message = line + max(int(position[1]), 1) - 1, message[position.end() :]
    hint: Hint = "fix the cause and repeat the command, which continues from this statement"
    for symptom, setting in _NEEDED_SETTINGS.items():
        if symptom.lower() in message.lower():
            hint = Advice(
                "run {} and {}, then repeat the command; in Python, add the setting to `settings`",
                ("config", "set", setting),
                ("restart", "--all"),
            )
    return type(error)(escape_unprintable(f"{statement.path}, line {line}: {message}"), hint=hint)


def _describe(session: Any) -> Objects:
    """Return the objects outside Cassandra's own keyspaces, and the roles that users created."""
    from cassandra.metadata import protect_value

    from kvctl.extensions.targets.cassandra.connection import wait_for_result

    def rows(query: str) -> list[Any]:
        return list(wait_for_result(session.execute_async(query), writes=False))

    objects = {}
    for keyspace, kind, name, definition in rows("DESCRIBE SCHEMA"):
        qualified = keyspace if kind == "keyspace" else f"{keyspace}.{name}"
        objects[f"{kind.upper().replace('_', ' ')} {qualified}"] = _digest(definition)
    grants = rows("SELECT role, resource, permissions FROM system_auth.role_permissions")
    for role in rows("SELECT * FROM system_auth.roles"):
        if role[0] not in (OWN_ROLE, DEFAULT_LOGIN[0]):
            own = [grant for grant in grants if grant[0] == role[0]]
            objects[f"ROLE {protect_value(role[0])}"] = _digest(repr((role, own)))
    return objects


def _digest(text: str) -> str:
    return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()
