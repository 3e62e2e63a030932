"""Tests for the gateway's expiry commands.

For keys without siblings, the expected replies are those of Redis 7.0.
"""

from unittest.mock import Mock

import pytest

from kvctl.extensions.gateways.redis import command_context
from kvctl_node.errors import UnavailableError
from tests.cli.fake_client import stored_object
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

NOW_MS = 2_000_000_000_000


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch) -> MemoryGateway:
    monkeypatch.setattr(command_context.GatewayContext, "now_ms", lambda _: NOW_MS)
    return MemoryGateway()


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("SET k v ex 5; PTTL k; EXPIRETIME k", "+OK :5000 :2000000005"),
        ("SET k v PX 1500; TTL k; PSETEX k 1499 v; TTL k", "+OK :2 +OK :1"),
        ("SET k v EXAT 2000000009; TTL k; SETEX k 3 w; TTL k; GET k", "+OK :9 +OK :3 $1 w"),
        ("SET k v PXAT 2000000000007; PEXPIRETIME k", "+OK :2000000000007"),
        ("GET k; SET k v EX 5; SET k w; TTL k", "$-1 +OK +OK :-1"),
        ("GET k; SET k v; SET k w EX 5; TTL k", "$-1 +OK +OK :5"),
        ("EXPIRE k 5; PERSIST k; TTL k", ":0 :0 :-2"),
        ("SET k v; PERSIST k; EXPIRE k 5; TTL k; PERSIST k; TTL k", "+OK :0 :1 :5 :1 :-1"),
        ("SET k v; PEXPIRE k 5; SET k w; GET k; TTL k", "+OK :1 +OK $1 w :-1"),
        ("SET k v; EXPIRE k 0; EXISTS k; SET k v; EXPIREAT k -1; GET k", "+OK :1 :0 +OK :1 $-1"),
        ("SET k v; EXPIRE k 5 XX; EXPIRE k 5 GT; EXPIRE k 5 NX; EXPIRE k 6 NX", "+OK :0 :0 :1 :0"),
        ("SET k v; EXPIRE k 5 LT; EXPIRE k 5 LT; EXPIRE k 6 xx gt; TTL k", "+OK :1 :0 :1 :6"),
        ("SET k v EX", "-ERR syntax error"),
        ("SET k v EX x PX 1", "-ERR syntax error"),
        ("SET k v EX 01", "-ERR value is not an integer or out of range"),
        ("SET k v PXAT 0", "-ERR invalid expire time in 'set' command"),
        ("SETEX k -1 v", "-ERR invalid expire time in 'setex' command"),
        ("EXPIRE k 9223372036854775807", "-ERR invalid expire time in 'expire' command"),
        ("EXPIRE k x soon", "-ERR Unsupported option soon"),
        ("EXPIRE k 1 GT LT", "-ERR GT and LT options at the same time are not compatible"),
    ],
)
def test_replies_match_redis(gateway: MemoryGateway, commands: str, replies: str) -> None:
    assert gateway.pipeline(commands) == replies


def test_expire_writes_with_the_context_of_its_read(gateway: MemoryGateway) -> None:
    gateway.batch.objects[b"k"] = stored_object(b"v")
    token = gateway.pipeline("KV.CONTEXT k").split()[2]
    assert gateway.pipeline("EXPIRE k 5") == ":1"
    assert gateway.batch.contexts == [token]


@pytest.mark.parametrize(("other", "other_ms", "ttl"), [(b"b", NOW_MS + 9000, 9), (None, None, 2)])
def test_the_expiry_of_siblings_is_reported_but_not_changed(
    gateway: MemoryGateway, other: bytes | None, other_ms: int | None, ttl: int
) -> None:
    gateway.batch.objects[b"k"] = stored_object(b"a", other, expires_ms=[NOW_MS + 2000, other_ms])
    assert gateway.pipeline("TTL k") == f":{ttl}"
    for command in ("EXPIRE k 5", "EXPIRE k -1", "PERSIST k"):
        assert gateway.pipeline(command).startswith("-CONFLICT ")
    assert gateway.batch.puts == 0


@pytest.mark.parametrize("has_token", [False, True])
@pytest.mark.parametrize(
    ("other", "other_ms", "ttl"), [(b"b", NOW_MS + 9000, 9), (None, None, 2), (b"b", None, -1)]
)
def test_a_resolved_value_expires_with_the_last_sibling(
    gateway: MemoryGateway, other: bytes | None, other_ms: int | None, ttl: int, has_token: bool
) -> None:
    gateway.batch.objects[b"k"] = stored_object(b"a", other, expires_ms=[NOW_MS + 2000, other_ms])
    token = gateway.pipeline("KV.CONTEXT k").split()[2] if has_token else ""
    assert gateway.pipeline(f"KV.RESOLVE k merged {token}".strip()) == "+OK"
    assert gateway.pipeline("TTL k") == f":{ttl}"


def test_a_failed_read_writes_nothing(gateway: MemoryGateway) -> None:
    gateway.batch.objects[b"k"] = stored_object(b"v")
    gateway.batch.failures[b"k"] = UnavailableError("down")
    assert gateway.pipeline("EXPIRE k 5") == "-UNAVAILABLE down"
    assert gateway.batch.puts == 0


def test_a_cluster_without_expiry_rejects_only_the_write(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gateway.batch, "put", Mock(side_effect=UnavailableError("too old")))
    assert gateway.pipeline("SETEX k 5 v; GET k") == "-UNAVAILABLE too old $-1"
