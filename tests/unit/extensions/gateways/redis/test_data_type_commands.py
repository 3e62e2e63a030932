"""Tests for counters and sets in the Redis gateway."""

import pytest

from kvctl_node.causality.dvvset import merge_objects
from kvctl_node.errors import IndeterminateError
from tests.cli.fake_client import stored_object
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

WRONG_TYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value"


@pytest.fixture
def gateway() -> MemoryGateway:
    gateway = MemoryGateway()
    assert gateway.pipeline("INCRBY n 12; SADD s b a b; SET v 1") == ":12 :2 +OK"
    return gateway


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("INCR n; DECR n; DECRBY n 20; GET n; STRLEN n", ":13 :12 :-8 $2 -8 :2"),
        ("SADD s a c; SREM s b x; SMEMBERS s; SCARD s", ":1 :1 *2 $1 a $1 c :2"),
        ("SISMEMBER s a; SISMEMBER s x; SMEMBERS x; SCARD x; SREM x a", ":1 :0 *0 :0 :0"),
        ("SMISMEMBER s b x a; SMISMEMBER x a", "*3 :1 :0 :1 *1 :0"),
        ("SSCAN s 0 COUNT 1; SSCAN s 0 MATCH b", "*2 $1 0 *2 $1 a $1 b *2 $1 0 *1 $1 b"),
        ("SSCAN s x; SSCAN s 0 TYPE set", "-ERR invalid cursor -ERR syntax error"),
        ("SREM s a b; EXISTS s; TYPE s; INCR s", ":2 :0 +none :1"),
        ("TYPE n; TYPE s; MGET n s v; EXISTS n s; TTL s", "+string +set *3 $2 12 $-1 $1 1 :2 :-1"),
        ("PERSIST n; SET s x; GET s; DEL n; INCR n", ":0 +OK $1 x :1 :1"),
        ("SCAN 0 TYPE SET; SCAN 0 TYPE list", "*2 $1 0 *1 $1 s *2 $1 0 *0"),
        ("SCAN 0 TYPE string MATCH [ns]", "*2 $1 0 *1 $1 n"),
        ("INCRBY n 9223372036854775807", "-ERR increment or decrement would overflow"),
        ("DECRBY n -9223372036854775808", "-ERR decrement would overflow"),
        ("INCRBY n +1", "-ERR value is not an integer or out of range"),
        *((command, WRONG_TYPE) for command in ("GET s", "STRLEN s", "GETRANGE s 0 1", "INCR s")),
        *((command, WRONG_TYPE) for command in ("SADD n a", "SREM v a", "SMEMBERS n", "SCARD v")),
    ],
)
def test_replies_match_redis(gateway: MemoryGateway, commands: str, replies: str) -> None:
    assert gateway.pipeline(commands) == replies


@pytest.mark.parametrize("command", ["EXPIRE n 5", "PEXPIREAT s 1", "INCR v", "SADD lin a"])
def test_errors_name_the_option_and_change_nothing(gateway: MemoryGateway, command: str) -> None:
    before = dict(gateway.batch.objects)
    reply = gateway.pipeline(command)
    assert reply.startswith("-ERR ") and "--linearizable" in reply
    assert gateway.batch.objects == before


@pytest.mark.parametrize("key", ["c", "lin"])
def test_adjacent_increments_share_a_request(gateway: MemoryGateway, key: str) -> None:
    before = gateway.batch.puts
    commands = f"INCR {key}; INCRBY {key} 2; INCRBY {key} 3; GET {key}; INCRBY {key} 4"
    assert gateway.pipeline(commands) == ":1 :3 :6 $1 6 :10"
    assert gateway.batch.puts == before + 3


def test_only_the_increments_that_overflow_fail(gateway: MemoryGateway) -> None:
    top = 2**63 - 1
    replies = gateway.pipeline(f"SET lin {top - 3}; INCRBY lin 2; INCRBY lin 2; INCRBY lin 1")
    assert replies == f"+OK :{top - 1} -ERR increment or decrement would overflow :{top}"


def test_increments_that_share_a_request_share_its_error(gateway: MemoryGateway) -> None:
    before = gateway.batch.puts
    gateway.batch.failures[b"n"] = IndeterminateError("x")
    assert gateway.pipeline("INCR n; INCR n; INCR n").split() == ["-INDETERMINATE", "x"] * 3
    assert gateway.batch.puts == before + 2


def test_resp3_has_a_set_type(gateway: MemoryGateway) -> None:
    assert gateway.pipeline("HELLO 3; SMEMBERS s").endswith(" ~2 $1 a $1 b")


def test_concurrent_types_are_a_conflict(gateway: MemoryGateway) -> None:
    objects = gateway.batch.objects
    objects[b"s"] = merge_objects(objects[b"s"], stored_object(b"text", actor="n2#1"))
    for command in ("GET s", "MGET s", "SMEMBERS s", "INCR s", "EXPIRE s 5"):
        assert gateway.pipeline(command).startswith("-CONFLICT s has 2 siblings"), command
    assert gateway.pipeline("KV.SIBLINGS s").endswith("*2 $1 a $1 b *2 $4 n2:1 $4 text")
    assert gateway.pipeline("EXISTS s; DEL s") == ":1 :1"
