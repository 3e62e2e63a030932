"""Tests for the key count in INFO, which must neither stall clients nor overload the cluster."""

import re
from functools import partial
from types import SimpleNamespace

import pytest

from kvctl.extensions.gateways.redis import command_context
from kvctl_node.errors import UnavailableError
from tests.cli.fake_client import stored_object
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway


def keyspace(reply: str) -> str:
    return " ".join(re.findall(r"db0:\S+", reply.partition("# Keyspace")[2]))


@pytest.mark.parametrize("command", ["INFO", "INFO keyspace", "INFO all"])
def test_info_counts_the_keys(monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    monkeypatch.setattr(command_context, "monotonic", lambda: 0.0)
    monkeypatch.setattr(command_context.GatewayContext, "now_us", lambda _: 10**15)
    gateway = MemoryGateway()
    assert keyspace(gateway.pipeline(command)) == ""
    gateway.batch.objects = {b"%d" % number: stored_object(b"v") for number in range(600)}
    session = gateway.session()
    for line in ("SETEX a 10 v", "SETEX b 20 v", "DEL 0", command):
        gateway.send(session, *line.encode().split())
    gateway.complete_all()
    session.buffer_replies()
    gateway.store.scheduler.submit()
    reply = gateway.read_responses(session).decode()
    assert keyspace(reply) == "db0:keys=601,expires=2,avg_ttl=15000"


def test_info_reports_the_last_count_while_scans_are_slow_or_fail(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now_s, scans = 0.0, []
    monkeypatch.setattr(command_context, "monotonic", lambda: now_s)
    gateway = MemoryGateway()
    gateway.pipeline("SET a 1")
    scan = gateway.batch.scan
    gateway.batch.scan = lambda *args, **options: scans.append(partial(scan, *args, **options))

    def info(wait_s: float) -> str:
        """Return the age of the count and the number of keys."""
        nonlocal now_s
        gateway.send(session := gateway.session(), b"INFO")
        now_s += wait_s
        gateway.store.key_counter.poll()
        reply = gateway.read_responses(session).decode()
        return " ".join(re.findall(r"(?:age_seconds:|keys=)(-?\d+)", reply))

    assert (info(wait_s=0), info(wait_s=1), len(scans)) == ("", "-1", 1)
    scans.pop()()
    now_s += 9
    assert (info(wait_s=0), scans) == ("10 1", []), "a slow scan is not repeated at once"
    now_s += 1
    assert info(wait_s=1) == "12 1"
    scans.pop().keywords["on_done"](SimpleNamespace(error=UnavailableError("no quorum")))
    assert info(wait_s=1) == "13 1"
    gateway.pipeline("SET b 1")
    scans.pop()()
    assert info(wait_s=0) == "1 2"

    gateway.pipeline("SET c 1")
    gateway.send(session := gateway.session(), b"INFO", b"keyspace")
    assert info(wait_s=1) == "2 2"
    scans.pop()()
    assert keyspace(gateway.read_responses(session).decode()).startswith("db0:keys=3,")
