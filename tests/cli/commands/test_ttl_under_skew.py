"""Tests that a TTL means the same through every interface, whatever this machine's clock says."""

from collections.abc import Callable
from types import SimpleNamespace

import pytest

from kvctl.client import clock
from kvctl.dashboard.key_browser import requests
from kvctl.errors import KvctlError
from kvctl.extensions.gateways.redis import command_context
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, dispatch
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.gateway.settings import Access
from tests.support.simulated_store import CONFIG, SimulatedStore

Redis = Callable[[str], str]


@pytest.fixture(params=[-3600, 3600], ids=["cluster ahead", "cluster behind"])
def machine(request, simulated, monkeypatch):
    """This machine's clock, which is `ahead_s` ahead of the cluster time."""
    machine = SimpleNamespace(ahead_s=request.param)
    machine.time = lambda: simulated.wall() + machine.ahead_s
    machine.time_ns = lambda: int(machine.time() * 1e9)
    monkeypatch.setattr(clock, "wall", machine.time)
    monkeypatch.setattr(command_context, "time", machine)
    return machine


@pytest.fixture
def redis(machine, simulated: SimulatedStore) -> Redis:
    """A function that sends commands to a new gateway, and returns the last reply."""
    batch = simulated.connect(wall_ahead_s=machine.ahead_s).batch()
    gateway = command_context.GatewayContext(batch, CONFIG, COMMANDS, port=0, access=Access())
    session = RedisSession(1, is_trusted=True)

    def execute(commands: str) -> str:
        for command in commands.encode().split(b";"):
            dispatch(gateway, session, command.split())
            while session.replies[-1].data is None:
                gateway.scheduler.submit()
                batch.wait()
        return " ".join(session.replies[-1].data.decode().split())

    return execute


def ttl_s(simulated: SimulatedStore, key: str) -> int | None:
    expires_ms = simulated.client.get(key).expires_ms
    return expires_ms and round(expires_ms / 1000 - simulated.wall())


def test_a_lock_is_granted_once_until_its_ttl_ends(redis, simulated):
    assert [redis("SET lock X NX EX 60") for _ in range(3)] == ["+OK", "$-1", "$-1"]
    simulated.nodes.suspend_machine(61_000)
    assert redis("SET lock Y NX EX 60") == "+OK"


@pytest.mark.parametrize(
    "commands",
    [
        *("SET doc v EX 60", "PSETEX doc 60000 v", "EXPIRE doc 60", "SET lock v XX EX 60"),
        *("GETEX lock PX 60000", "MULTI; SET lock v EX 60; EXEC", "MULTI; EXPIRE lock 60; EXEC"),
        *("EXPIREAT doc {in_a_minute}", "DEL lock; SET lock v NX EXAT {in_a_minute}"),
    ],
)
def test_the_gateway_counts_a_ttl_from_the_cluster_time(redis, simulated, commands):
    key = "doc" if "doc" in commands else "lock"
    simulated.client.put(key, "old")
    redis(commands.format(in_a_minute=round(simulated.wall() + 60)))
    assert ttl_s(simulated, key) == pytest.approx(60, abs=1)
    assert redis(f"TTL {key}") == f":{ttl_s(simulated, key)}"


def test_the_gateway_reports_the_remaining_ttl_during_and_after_a_skew(redis, simulated, machine):
    simulated.client.put("doc", "v", ttl_s=60)
    assert redis("TTL doc") == ":60"
    machine.ahead_s = 0
    assert redis("TTL doc") == ":60"


def test_get_reports_the_remaining_ttl(kvctl, simulated):
    simulated.client.put("doc", "v", ttl_s=7230)
    assert "expires in 2h" in kvctl("get", "doc", terminal=True).stderr


def test_the_key_browser_follows_the_cluster_time(machine, simulated):
    simulated.client.put("doc", "old", ttl_s=60)
    store = requests.KeyStore(lambda: simulated.engine)
    store.list_keys("")
    assert store.cluster_time.ahead_ms / 1000 == pytest.approx(-machine.ahead_s, abs=1)
    store.write(store.read("doc"), b"new")
    assert (simulated.values("doc"), ttl_s(simulated, "doc")) == ([b"new"], 60)
    seen = store.read("doc")
    simulated.nodes.suspend_machine(61_000)
    with pytest.raises(KvctlError, match="has expired"):
        store.write(seen, b"late")
