"""Tests for choosing the statements that apply a schema file, or return a cluster to it."""

from contextlib import nullcontext
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import ConsistencyLevel, InvalidRequest, OperationTimedOut, Unavailable

from kvctl.extensions.cassandra.local import schema_file
from kvctl.extensions.cassandra.local.cluster_directory import LocalState
from kvctl.extensions.cassandra.local.cql_file import Statement
from kvctl_node.errors import IndeterminateError, InvalidRequestError

FILE = ["CREATE KEYSPACE shop", "USE shop", "CREATE TABLE shop.items", "INSERT item"]
REBUILD = ["DROP KEYSPACE kvctl", "DROP KEYSPACE shop", *FILE]


class Server:
    """A session that keeps a schema, given statements such as `CREATE TABLE shop.items`."""

    def __init__(self):
        self.cluster = Mock(state=LocalState(listen_host="::1", nodes={}))
        self.objects = {}
        self.executed = []
        self.errors = {}
        """The errors with which the next attempts of a statement fail."""

    def run(self, action, texts):
        """Call `apply_file` or `restore_schema`, and return the statements that it sent."""
        self.executed = []
        statements = [
            Statement(Path("shop.cql"), line, text.split()[0], text)
            for line, text in enumerate(texts, 1)
        ]
        action(self.cluster, statements)
        return self.executed

    def ensure_keyspace(self, *_):
        self.objects.setdefault(("keyspace", "kvctl"), "")
        self.objects.setdefault(("table", "kvctl.records"), "")

    def execute_async(self, query, timeout=None):
        text = getattr(query, "query_string", query)
        return Mock(result=partial(self.execute, text), attempted_hosts=["n1"])

    def execute(self, text):
        verb, *words = text.split()
        if verb == "DESCRIBE":
            return [
                (name.split(".")[0], kind, name.split(".")[-1], definition)
                for (kind, name), definition in self.objects.items()
            ]
        if verb != "SELECT" and text != "USE kvctl":
            self.executed.append(text)
        if self.errors.get(text):
            raise self.errors[text].pop()
        if verb in ("CREATE", "ALTER"):
            self.objects[words[0].lower(), words[1]] = text
        elif verb == "DROP":
            for kind, name in list(self.objects):
                if words[1] in (name, name.split(".")[0]):
                    del self.objects[kind, name]
        return []


@pytest.fixture
def server(monkeypatch):
    server = Server()
    monkeypatch.setattr(schema_file, "cql_session", lambda cluster: nullcontext(server))
    monkeypatch.setattr(schema_file, "ensure_keyspace", server.ensure_keyspace)
    monkeypatch.setattr(schema_file, "truncate_tables", lambda _: server.execute("TRUNCATE"))
    return server


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([], ["TRUNCATE", "USE shop", "INSERT item"]),
        (
            ["CREATE KEYSPACE extra", "CREATE TABLE extra.rows", "CREATE TABLE shop.more"],
            ["DROP TABLE shop.more", "DROP KEYSPACE extra", "TRUNCATE", "USE shop", "INSERT item"],
        ),
        (["DROP TABLE shop.items"], REBUILD),
        (["CREATE FUNCTION shop.twice"], REBUILD),
    ],
)
def test_a_reset_rebuilds_the_schema_only_if_it_must(server, changes, expected):
    server.run(schema_file.apply_file, FILE)
    for change in changes:
        server.execute(change)
    assert server.run(schema_file.restore_schema, FILE) == expected


def test_a_reset_does_not_repeat_a_write_on_a_table_that_the_file_alters_later(server):
    texts = [*FILE, "ALTER TABLE shop.items"]
    server.run(schema_file.apply_file, texts)
    assert server.run(schema_file.restore_schema, texts) == [*REBUILD, texts[-1]]


def test_a_reset_drops_an_object_that_was_created_before_the_file_was_applied(server):
    server.execute("CREATE KEYSPACE earlier")
    server.run(schema_file.apply_file, FILE)
    assert "DROP KEYSPACE earlier" in server.run(schema_file.restore_schema, FILE)


def test_a_file_continues_in_its_keyspace_after_an_error_and_starts_over_after_a_wipe(server):
    server.errors[FILE[2]] = [InvalidRequest("Materialized views are disabled")]
    with pytest.raises(InvalidRequestError, match="line 3") as raised:
        server.run(schema_file.apply_file, FILE)
    assert "materialized_views_enabled=true" in raised.value.hint
    assert server.run(schema_file.apply_file, FILE) == FILE[1:]
    assert server.run(schema_file.apply_file, FILE) == []
    server.objects.clear()
    assert server.run(schema_file.apply_file, FILE) == FILE


def test_a_write_is_repeated_at_a_lower_level_only_if_it_had_no_effect(server):
    too_few = Unavailable("", ConsistencyLevel.ALL, required_replicas=3, alive_replicas=2)
    server.errors = {"UPDATE a": [too_few], "UPDATE b": [OperationTimedOut()]}
    with pytest.raises(IndeterminateError, match="line 2"):
        server.run(schema_file.apply_file, ["UPDATE a", "UPDATE b"])
    assert server.executed == ["UPDATE a", "UPDATE a", "UPDATE b"]
