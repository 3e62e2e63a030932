"""Tests for the Redis driver against replies that a current, healthy server does not send."""

from unittest.mock import MagicMock, Mock

import pytest
from redis.exceptions import ResponseError

from kvctl.extensions.targets import redis
from kvctl.extensions.targets.base import StoreRecord
from kvctl.text.store_url import parse_url


@pytest.mark.parametrize(
    ("left_ms", "expected"),
    [
        (500, [StoreRecord(b"key", (b"v",), 1_000_500)]),
        (redis.NO_TTL, [StoreRecord(b"key", (b"v",))]),
        (redis.NO_KEY, []),
    ],
)
def test_a_dump_of_a_server_before_redis_7_keeps_the_expiry(monkeypatch, left_ms, expected):
    unknown = ResponseError("unknown command `PEXPIRETIME`, with args beginning with: `key`")
    replies = {"GET": b"v", "PTTL": left_ms, "PEXPIRETIME": unknown}

    def pipeline(transaction):
        queued = []
        return Mock(
            execute_command=lambda command, key: queued.append(replies[command]),
            execute=Mock(return_value=queued),
        )

    client = MagicMock(pipeline=pipeline, scan_iter=Mock(return_value=[b"key"]))
    monkeypatch.setattr(redis, "open_client", Mock(return_value=client))
    monkeypatch.setattr(redis, "time", Mock(time=lambda: 1000.0))
    store = redis.RedisStore(parse_url("redis://127.0.0.1:6379"), is_cluster=False)
    assert list(store.records("")) == expected
