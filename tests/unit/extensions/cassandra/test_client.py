"""Tests for the statements that a Cassandra client sends, and for the requests that it rejects."""

import asyncio
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import ConsistencyLevel, InvalidRequest

import kvctl
from kvctl.client.operations import PUT
from kvctl.extensions.cassandra.client import CassandraClient
from kvctl.extensions.cassandra.connection import LIMITS, Connection
from kvctl.extensions.cassandra.query_trace import explain_trace
from kvctl.extensions.cassandra.results import CassandraGetResult, Cell
from kvctl.text.store_url import parse_url
from tests.support.cassandra_session import RingSession


@pytest.fixture
def session(monkeypatch):
    session = RingSession()
    monkeypatch.setattr(
        "kvctl.extensions.cassandra.connection.open_session", Mock(return_value=session)
    )
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.schema.missing_definition", lambda *_: []
    )
    return session


@pytest.fixture
def client(session):
    connection = Connection(parse_url("cassandra://127.0.0.1"), lambda *_: None)
    return CassandraClient(connection, "shop", timeout_s=600, level=None, note=print)


INVALID_REQUESTS = {
    "sloppy quorum": lambda client: client.put("k", "v", mode="sloppy"),
    "blind write": lambda client: client.put("k", "v", blind=True),
    "read repair mode": lambda client: client.get("k", repair="none"),
    "level and quorum": lambda client: client.put("k", "v", w=1, level="local"),
    "unknown level": lambda client: client.delete("k", level="most"),
    "long key": lambda client: client.put("k" * (LIMITS.key_bytes_max + 1), "v"),
    "long TTL": lambda client: client.put("k", "v", ttl_s=21 * 365 * 86_400),
    "scan of conflicts": lambda client: client.scan(conflicts_only=True),
    "negative limit": lambda client: client.scan(limit=-1),
    "empty window": lambda client: client.batch(0),
    "condition in a batch": lambda client: client.batch().put("k", "v", if_absent=True),
    "sibling in a batch": lambda client: client.batch().delete("k", joins=True),
}


@pytest.mark.parametrize("name", INVALID_REQUESTS)
def test_an_invalid_or_unsupported_request_is_never_sent(client, session, name):
    session.respond = lambda attempt: attempt.finish()
    with pytest.raises(kvctl.InvalidRequestError):
        INVALID_REQUESTS[name](client)
    assert session.attempts == []


def send_blocking(url, level):
    with kvctl.connect(url, level=level) as client:
        client.put("k", "v")
        client.get("k")
        client.delete("k")
        list(client.scan())
        client.get("k", r="one")


def send_async(url, level):
    async def main():
        async with kvctl.connect_async(url, level=level) as client:
            await client.put("k", "v")
            await client.get("k")
            await client.delete("k")
            await anext(client.scan(), None)
            await client.get("k", r="one")

    asyncio.run(main())


@pytest.mark.parametrize("send", [send_blocking, send_async])
@pytest.mark.parametrize(
    ("query", "level", "expected"),
    [
        ("", None, "QUORUM"),
        ("", "local", "LOCAL_QUORUM"),
        ("?dc=east&level=local", None, "LOCAL_QUORUM"),
        ("?dc=east&level=local", "each", "EACH_QUORUM"),
    ],
)
def test_the_level_comes_from_the_request_then_the_client_then_the_url(
    session, send, query, level, expected
):
    session.respond = lambda attempt: attempt.finish()
    send(f"cassandra://127.0.0.1:1/shop{query}", level)
    levels = [attempt.statement.consistency_level for attempt in session.attempts]
    assert [*map(ConsistencyLevel.value_to_name.get, levels)] == [expected] * 4 + ["ONE"]


def test_a_batch_limits_its_writes_in_flight_and_continues_after_a_failure(client, session):
    def respond(attempt):
        attempt.finish(InvalidRequest("rejected") if b"bad" in attempt.statement.values else ())

    def on_done(write):
        completed.append((write.key, write.error is None, len(session.attempts)))

    session.respond, completed = respond, []
    with client.batch(2, on_done=on_done) as batch:
        batch.put_all((key, "v") for key in ("a", "bad", "c"))
        batch.delete("a")
    assert completed == [(b"a", True, 2), (b"bad", False, 3), (b"c", True, 4), (b"a", True, 4)]
    assert batch.failed == 1
    (_, _, put_us), *_, (delete_us, _) = (sent.statement.values for sent in session.attempts)
    assert delete_us > put_us


def test_a_batch_raises_a_failure_that_the_caller_has_not_seen(client, session):
    session.respond = lambda attempt: attempt.finish(InvalidRequest("rejected"))
    with pytest.raises(kvctl.BatchError, match="key 'k'"), client.batch() as batch:
        batch.put("k", "v")
    with client.batch() as batch:
        write = batch.put("k", "v")
        batch.wait()
        assert write.error is not None
    with client.batch(raise_errors=False) as batch:
        batch.put("k", "v")
    assert batch.failed == 1


@pytest.mark.parametrize(
    ("options", "keyword", "values", "serial_level"),
    [
        ({"if_absent": True}, "BEGIN", (0, b"v", b"k", None, b"k", 0), "SERIAL"),
        (
            {"if_value": "", "level": "local"},
            "BEGIN",
            (0, b"v", b"k", b"", b"k", 0),
            "LOCAL_SERIAL",
        ),
        ({"if_value": "old", "expires_ms": 1000}, "DELETE", (b"k", b"old"), "SERIAL"),
    ],
)
def test_a_conditional_put_is_a_transaction_that_deletes_if_its_expiry_has_passed(
    client, session, options, keyword, values, serial_level
):
    client.new_request(PUT, "k", "v", options).send()
    [statement] = [attempt.statement for attempt in session.attempts]
    assert (statement.query.split()[0], statement.values) == (keyword, values)
    assert statement.serial_consistency_level == ConsistencyLevel.name_to_value[serial_level]


def test_a_scan_skips_rows_without_a_value_and_stops_at_its_limit(client, session):
    def row(key, value):
        return key, value, 1, None, 0

    pages = [
        [row(b"user:1", b""), row(b"user:2", None), row(b"other", b"x")],
        [row(b"user:3", b"c"), row(b"user:4", b"d")],
    ]
    session.respond = lambda attempt: attempt.finish(pages.pop(0), position=b"more")
    found = {result.text: result.value for result in client.scan("user:", limit=2)}
    assert found == {"user:1": b"", "user:3": b"c"}


@pytest.mark.parametrize(
    ("level", "replicas", "can_miss_a_write"),
    [
        ("ALL", 3, False),
        ("QUORUM", 3, True),
        ("QUORUM", 2, False),
        ("ONE", 1, False),
        ("LOCAL_QUORUM", 2, True),  # The replicas can be in different data centers.
        ("EACH_QUORUM", 2, False),
    ],
)
def test_an_explanation_suggests_reading_all_replicas_if_the_read_can_miss_a_write(
    level, replicas, can_miss_a_write
):
    trace = {"level": level, "replicas": ["n1", "n2", "n3"][:replicas], "problem": "timed out"}
    cell = Cell(b"v", timestamp_us=2**63 - 1)  # Another client can choose any timestamp.
    result = CassandraGetResult(b"k", cell, found=True, coordinator="n1", explanation=trace)
    assert any("-r all" in line for line in explain_trace(result)) is can_miss_a_write
