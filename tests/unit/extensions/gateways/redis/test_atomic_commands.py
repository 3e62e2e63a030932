"""Tests for the commands that read and write a linearizable key. Replies are those of Redis 7.0."""

import pytest

from kvctl.extensions.gateways.redis import command_context
from kvctl_node.coordinator.linearizable.writes import Write
from kvctl_node.errors import IndeterminateError
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

NOT_AN_INTEGER = "-ERR value is not an integer or out of range"


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch) -> MemoryGateway:
    monkeypatch.setattr(command_context.GatewayContext, "now_ms", lambda _: 2_000_000_000_000)
    return MemoryGateway()


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("SET lin a XX; SET lin b NX EX 5; SET lin c nx; GET lin; TTL lin", "$-1 +OK $-1 $1 b :5"),
        ("SET lin a NX GET; SET lin b NX GET; SET lin c GET; GET lin", "$-1 $1 a $1 a $1 c"),
        ("SET lin a XX GET; EXISTS lin", "$-1 :0"),
        ("SETEX lin 5 a; SET lin b KEEPTTL; TTL lin; SET lin c XX; TTL lin", "+OK +OK :5 +OK :-1"),
        ("SETNX lin a; SETNX lin b; GETDEL lin; GETDEL lin", ":1 :0 $1 a $-1"),
        ("MSETNX lin a lin b; MSETNX lin c; GET lin", ":1 :0 $1 b"),
        ("MSETNX lin a lin", "-ERR wrong number of arguments for 'msetnx' command"),
        ("SETEX lin 5 a; GETSET lin b; TTL lin", "+OK $1 a :-1"),
        ("SET lin a; GETEX lin EX 5; GETEX lin; TTL lin", "+OK $1 a $1 a :5"),
        ("SETEX lin 5 a; GETEX lin PERSIST; TTL lin", "+OK $1 a :-1"),
        ("SET lin a; GETEX lin EXAT 1; GETEX lin EX 5", "+OK $1 a $-1"),
        ("APPEND lin a; EXPIRE lin 5; APPEND lin bc; GET lin; TTL lin", ":1 :1 :3 $3 abc :5"),
        ("SETRANGE lin 1 abc; SETRANGE lin 2 X; GET lin", ":4 :4 $4 \0aXc"),
        ("SETEX lin 5 1; SETRANGE lin 1 2; INCRBYFLOAT lin 1; TTL lin", "+OK :2 $2 13 :5"),
        ("SET lin a; GETEX lin PERSIST; GETEX lin2 EX 5; EXISTS lin2", "+OK $1 a $-1 :0"),
        ("SETEX lin 5 7; INCR lin; DECRBY lin 10; TTL lin", "+OK :8 :-2 :5"),
        (
            "INCRBYFLOAT lin 10.5; INCRBYFLOAT lin .1; INCRBYFLOAT lin -106e-1",
            "$4 10.5 $4 10.6 $1 0",
        ),
        ("INCRBYFLOAT lin -1e-30; INCRBYFLOAT lin 1e2", "$1 0 $3 100"),
        ("SET lin a; DEL lin lin2; DEL lin", "+OK :1 :0"),
        ("SET lin a; INCR lin", f"+OK {NOT_AN_INTEGER}"),
        ("SET lin a; INCRBYFLOAT lin 1", "+OK -ERR value is not a valid float"),
        ("INCRBYFLOAT lin 1e999999999", "-ERR value is not a valid float"),
        ("INCRBYFLOAT lin inf", "-ERR increment would produce NaN or Infinity"),
        ("SETRANGE lin -1 a", "-ERR offset is out of range"),
        (
            "SETRANGE lin 9223372036854775807 a",
            "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
        ),
        ("SET lin a NX XX", "-ERR syntax error"),
        ("SET lin a KEEPTTL EX 5", "-ERR syntax error"),
        ("GETEX lin NX", "-ERR syntax error"),
    ],
)
def test_replies_match_redis(gateway: MemoryGateway, commands: str, replies: str) -> None:
    assert gateway.pipeline(commands) == replies


@pytest.mark.parametrize(
    "command",
    [
        *(f"SET k v {option}" for option in ("NX", "XX", "GET", "KEEPTTL")),
        *("SETNX k v", "GETSET k v", "GETDEL k", "GETEX k EX 5", "APPEND k v", "SETRANGE k 0 v"),
        *("INCRBYFLOAT k 1", "MSETNX k v"),
    ],
)
def test_other_keys_are_rejected(gateway: MemoryGateway, command: str) -> None:
    reply = gateway.pipeline(command)
    assert reply.startswith("-ERR ") and "--linearizable" in reply
    assert gateway.batch.puts == 0


@pytest.mark.parametrize(
    ("command", "other", "reply", "after"),
    [
        ("APPEND lin c", b"bb", ":3", "$3 bbc"),
        ("GETSET lin c", b"b", "$1 b", "$1 c"),
        ("SET lin c XX", None, "$-1", "$-1"),
        ("EXPIRE lin 5", b"b", ":1", "$1 b"),
        ("EXPIRE lin 5", None, ":0", "$-1"),
        ("DEL lin", None, ":0", "$-1"),
    ],
)
def test_a_write_between_the_read_and_the_write_is_not_lost(
    gateway: MemoryGateway, command: str, other: bytes | None, reply: str, after: str
) -> None:
    gateway.pipeline("SET lin a")
    session = gateway.session()
    gateway.send(session, *command.encode().split())
    gateway.batch.complete()
    gateway.batch.write(b"lin", Write(other, None))
    gateway.store.scheduler.submit()
    gateway.complete_all()
    assert gateway.read_responses(session).decode().split() == reply.split()
    assert gateway.pipeline("GET lin") == after


def test_an_unknown_outcome_is_not_retried(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.send(session, b"APPEND", b"lin", b"a")
    gateway.batch.complete()
    gateway.store.scheduler.submit()
    gateway.batch.failures[b"lin"] = IndeterminateError("no reply")
    gateway.complete_all()
    assert gateway.read_responses(session) == b"-INDETERMINATE no reply\r\n"
    assert (gateway.batch.gets, gateway.batch.puts) == (1, 1)


def test_a_command_that_always_loses_the_race_times_out(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    batch, session = gateway.batch, gateway.session()
    monkeypatch.setattr(command_context, "monotonic", lambda: batch.puts * 0.5)
    gateway.store.scheduler.submit()
    gateway.send(session, b"APPEND", b"lin", b"a")
    while batch.in_flight:
        batch.complete()
        batch.write(b"lin", Write(b"other", None))
        gateway.store.scheduler.submit()
    assert gateway.read_responses(session).startswith(b"-UNAVAILABLE the command timed out")


def test_msetnx_on_several_keys_is_rejected(gateway: MemoryGateway) -> None:
    assert gateway.pipeline("MSETNX lin a lin2 b").startswith("-ERR MSETNX is not supported on sev")
    assert gateway.batch.puts == 0
