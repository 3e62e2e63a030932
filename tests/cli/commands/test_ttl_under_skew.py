"""Tests that a TTL means the same through every interface, whatever this machine's clock says."""

import json
import re
import time
from collections.abc import Callable
from unittest.mock import AsyncMock, Mock

import pytest

from kvctl.client import clock
from kvctl.dashboard.key_browser import requests
from kvctl.errors import KvctlError
from kvctl.extensions.gateways.redis import command_context
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, dispatch
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.gateway.settings import Access
from tests.support.simulated_store import CONFIG, SimulatedStore
from tests.unit.extensions.gateways.test_http_routes import respond

Redis = Callable[[str], str]


@pytest.fixture(params=[-3600, 3600], ids=["cluster ahead", "cluster behind"])
def machine(request, simulated, monkeypatch):
    """Put this machine's clock ahead of the cluster time by the parameter, in seconds."""
    simulated.machine_ahead_s = request.param

    def wall() -> float:
        return simulated.wall() + simulated.machine_ahead_s

    monkeypatch.setattr(clock, "wall", wall)
    monkeypatch.setattr(time, "time", wall)
    monkeypatch.setattr(time, "time_ns", lambda: int(wall() * 1e9))
    monkeypatch.setattr(command_context, "monotonic", simulated.driver.monotonic)


@pytest.fixture
def redis(machine, simulated: SimulatedStore) -> Redis:
    return new_gateway(simulated)


def new_gateway(simulated: SimulatedStore) -> Redis:
    """Return a function that sends commands to a new gateway, and returns the last reply."""
    batch = simulated.connect().batch()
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


def test_the_gateway_reports_the_remaining_ttl_during_and_after_a_skew(redis, simulated):
    simulated.client.put("doc", "v", ttl_s=60)
    assert redis("TTL doc") == ":60"
    simulated.machine_ahead_s = 0
    assert redis("TTL doc") == ":60"


def test_get_reports_the_remaining_ttl(kvctl, simulated):
    simulated.client.put("doc", "v", ttl_s=7230)
    assert "expires in 2h" in kvctl("get", "doc", terminal=True).stderr


def test_the_key_browser_follows_the_cluster_time(machine, simulated):
    simulated.client.put("doc", "old", ttl_s=60)
    store = requests.KeyStore(lambda: simulated.engine)
    store.list_keys("")
    assert store.cluster_time.ahead_ms / 1000 == pytest.approx(-simulated.machine_ahead_s, abs=1)
    store.write(store.read("doc"), b"new")
    assert (simulated.values("doc"), ttl_s(simulated, "doc")) == ([b"new"], 60)
    seen = store.read("doc")
    simulated.nodes.suspend_machine(61_000)
    with pytest.raises(KvctlError, match="has expired"):
        store.write(seen, b"late")


def test_restore_and_load_keep_a_key_that_only_this_machine_takes_for_expired(
    machine, kvctl, simulated, tmp_path
):
    simulated.client.put("session", "v", ttl_s=1800)
    dump = kvctl("dump").stdout
    assert kvctl("backup", str(tmp_path / "b")).code == 0
    restored = kvctl(*f"-c demo restore {tmp_path / 'b'} --replace -o json".split()).document
    assert (restored["expired"], restored["deleted"], ttl_s(simulated, "session")) == (0, 0, 1800)
    simulated.client.delete("session")
    assert kvctl("load", "-o", "json", stdin=dump).document["expired"] == 0
    assert ttl_s(simulated, "session") == 1800


def record(key: str, expires_s: float) -> bytes:
    return json.dumps({"key": key, "value": "new", "expires_ms": round(expires_s * 1000)}).encode()


def test_load_skips_a_record_that_only_the_cluster_takes_for_expired(machine, kvctl, simulated):
    simulated.client.put("doc", "permanent")
    loaded = kvctl("load", "-o", "json", stdin=record("doc", simulated.wall() - 1800))
    assert (loaded.document["expired"], simulated.values("doc")) == (1, [b"permanent"])


def test_load_stops_if_no_node_reports_the_time(machine, kvctl, simulated):
    simulated.stop("n1", "n2", "n3")
    loaded = kvctl("load", stdin=record("doc", simulated.wall()))
    assert (loaded.code, "expired" in loaded.stderr) == (5, False), loaded.stderr


def redis_time_s(reply: str) -> float:
    *_, seconds, _, microseconds = reply.split()
    return int(seconds) + int(microseconds) / 1e6


def test_a_lock_that_counts_from_the_gateways_time_is_granted_once(redis):
    ends_s = round(redis_time_s(redis("TIME"))) + 60
    assert [redis(f"SET lock X NX EXAT {ends_s}") for _ in range(3)] == ["+OK", "$-1", "$-1"]


@pytest.mark.parametrize("commands", ["TIME", "MULTI; time; EXEC"])
def test_the_gateway_reports_no_time_without_a_node(redis, simulated, commands):
    simulated.stop("n1", "n2", "n3")
    assert redis(commands).startswith("-")
    assert redis("MULTI; PING; EXEC") == "*1 +PONG"


TTL_S = 30
TOLERANCE_S = CONFIG.timing.clock_skew_ms / 1000


class Interfaces:
    """Every way to set, read or copy a TTL. Each call uses a new client, which knows no skew."""

    def __init__(self, kvctl, simulated: SimulatedStore, directory) -> None:
        self._kvctl, self._simulated, self._directory = kvctl, simulated, directory

    def run(self, line: str, **options) -> str:
        result = self._kvctl(*line.split(), **options)
        assert result.code == 0, (line, result.stderr)
        return result.stdout

    def redis(self, commands: str) -> str:
        return new_gateway(self._simulated)(commands)

    def http(self, line: str, body: bytes = b"") -> None:
        client = self._simulated.connect()
        writes = ("put", "increment", "set_add")
        methods = {name: AsyncMock(side_effect=getattr(client, name)) for name in writes}
        assert (
            respond(Mock(is_linearizable=client.is_linearizable, **methods), line, body).status
            < 300
        )

    def put_in_batch(self, key: str) -> None:
        with self._simulated.connect().batch() as batch:
            batch.put_all([(f"{key}-other", "v"), (key, "v")], ttl_s=TTL_S)

    def edit_in_browser(self, key: str, ttl_s: float | None = None) -> None:
        store = requests.KeyStore(lambda: self._simulated.engine)
        store.write(store.read(key), b"edited", ttl_s)

    def setters(self) -> dict[str, Callable[[str], object]]:
        """Return the ways to give an absent key a TTL of `TTL_S`."""
        connect, run, redis, http = self._simulated.connect, self.run, self.redis, self.http

        def in_ttl_ms() -> int:
            return round((redis_time_s(redis("TIME")) + TTL_S) * 1000)

        return {
            "put": lambda key: connect().put(key, "v", ttl_s=TTL_S),
            "lock put": lambda key: connect().put(key, "v", if_absent=True, ttl_s=TTL_S),
            "increment": lambda key: connect().increment(key, ttl_s=TTL_S),
            "lock increment": lambda key: connect().increment(key, ttl_s=TTL_S),
            "set_add": lambda key: connect().set_add(key, "a", ttl_s=TTL_S),
            "put_all": self.put_in_batch,
            "kvctl put": lambda key: run(f"put {key} v --ttl {TTL_S}s"),
            "kvctl incr": lambda key: run(f"incr {key} --ttl {TTL_S}s"),
            "kvctl set add": lambda key: run(f"set add {key} a --ttl {TTL_S}s"),
            "kvctl update": lambda key: run(f"update {key} --default v --ttl {TTL_S}s -- cat"),
            "kvctl batch": lambda key: run("batch", stdin=f"put {key} v --ttl {TTL_S}s".encode()),
            "key browser": lambda key: self.edit_in_browser(key, TTL_S),
            "HTTP put": lambda key: http(f"PUT /kv/{key}?ttl={TTL_S}s", b"v"),
            "HTTP counter": lambda key: http(f"POST /counters/{key}?ttl={TTL_S}s"),
            "HTTP set": lambda key: http(f"POST /sets/{key}?ttl={TTL_S}s", b'{"add":["a"]}'),
            "SET EX": lambda key: redis(f"SET {key} v EX {TTL_S}"),
            "SETEX": lambda key: redis(f"SETEX {key} {TTL_S} v"),
            "SET PXAT": lambda key: redis(f"SET {key} v PXAT {in_ttl_ms()}"),
            "EXPIRE": lambda key: redis(f"SET {key} v; EXPIRE {key} {TTL_S}"),
            "PEXPIREAT": lambda key: redis(f"SET {key} v; PEXPIREAT {key} {in_ttl_ms()}"),
            "lock SET NX": lambda key: redis(f"SET {key} v NX EX {TTL_S}"),
            "lock GETEX": lambda key: redis(f"SET {key} v; GETEX {key} EX {TTL_S}"),
            "lock MULTI": lambda key: redis(f"MULTI; SET {key} v EX {TTL_S}; EXEC"),
        }

    def readers(self) -> dict[str, Callable[[str], float]]:
        """Return the ways to learn how many seconds the only expiring key has left."""
        connect, redis = self._simulated.connect, self.redis

        def number(pattern: str, text: str) -> float:
            return float(re.findall(pattern, text)[0])

        def from_get(key: str) -> float:
            result = connect().get(key)
            return (result.expires_ms - result.read_ms) / 1000

        def from_terminal(key: str) -> float:
            return number(r"expires in ([\d.]+)s", self._kvctl("get", key, terminal=True).stderr)

        def from_browser(key: str) -> float:
            store = requests.KeyStore(lambda: self._simulated.engine)
            return (store.read(key).expires_ms - store.cluster_time.now_ms()) / 1000

        def from_time(commands: str) -> Callable[[str], float]:
            return lambda key: (
                int(redis(f"PEXPIRETIME {key}")[1:]) / 1000 - redis_time_s(redis(commands))
            )

        return {
            "get": from_get,
            "kvctl get": from_terminal,
            "key browser": from_browser,
            "TTL": lambda key: int(redis(f"TTL {key}")[1:]),
            "PTTL": lambda key: int(redis(f"PTTL {key}")[1:]) / 1000,
            "TIME": from_time("TIME"),
            "MULTI TIME": from_time("MULTI; TIME; EXEC"),
            "INFO": lambda _: number(r"avg_ttl=(\d+)", redis("INFO keyspace")) / 1000,
        }

    def export(self) -> dict[str, Callable[[], object]]:
        """Save the cluster's keys in each format, and return the ways to write them back."""
        jsonl, csv = self.run("dump"), self.run("dump --format csv")
        self.run(f"backup {self._directory}")
        return {
            "load": lambda: self.run("load", stdin=jsonl),
            "load csv": lambda: self.run("load", stdin=csv),
            "restore": lambda: self.run(f"-c demo restore {self._directory} --replace"),
        }

    def rewriters(self) -> dict[str, Callable[[str], object]]:
        """Return the ways to replace a key's value and keep its expiry."""

        def resolve(key: str) -> None:
            client = self._simulated.client
            client.put(key, "sibling", blind=True, expires_ms=client.get(key).expires_ms)
            self.run(f"resolve {key} --value merged")

        return {
            "kvctl update": lambda key: self.run(f"update {key} -- rev"),
            "kvctl resolve": resolve,
            "key browser": self.edit_in_browser,
            "lock KEEPTTL": lambda key: self.redis(f"SET {key} new KEEPTTL"),
            "lock APPEND": lambda key: self.redis(f"APPEND {key} more"),
        }


@pytest.mark.slow
@pytest.mark.parametrize("machine", [-3600, -60, -2, -1, 1, 2, 60, 3600], indirect=True)
def test_a_ttl_means_the_same_through_every_interface(machine, kvctl, simulated, tmp_path):
    """The margins are shorter than the smallest skew, so any use of this machine's clock fails."""
    interfaces, client = Interfaces(kvctl, simulated, tmp_path / "backup"), simulated.client
    wrong = {}

    def left_s(key: str) -> float:
        return (client.get(key).expires_ms or 0) / 1000 - simulated.wall()

    client.put("doc", "v", ttl_s=TTL_S)
    for name, read in interfaces.readers().items():
        if abs((reported_s := read("doc")) - left_s("doc")) > TOLERANCE_S:
            wrong[f"read by {name}"] = reported_s

    client.put("lock", "v", ttl_s=0.8)
    client.increment("hits", 5, ttl_s=0.8)
    expiries = {key: client.get(key).expires_ms for key in ("doc", "lock", "hits")}
    importers = interfaces.export()
    for name, write_back in importers.items():
        for key in expiries:
            client.put(key, "permanent")
        write_back()
        if (copied := {key: client.get(key).expires_ms for key in expiries}) != expiries:
            wrong[f"copied by {name}"] = copied
    simulated.nodes.run_for(expiries["hits"] / 1000 - simulated.wall() + 0.1)
    for name, write_back in importers.items():
        client.put("hits", "permanent")
        write_back()  # The record has just expired. Only --replace deletes such a key.
        if simulated.values("hits") != ([] if name == "restore" else [b"permanent"]):
            wrong[f"expired in {name}"] = simulated.values("hits")

    for name, rewrite in interfaces.rewriters().items():
        key = name.replace(" ", "-")
        expires_ms = round((simulated.wall() + 0.8) * 1000)
        client.put(key, "old", expires_ms=expires_ms)
        rewrite(key)
        if (result := client.get(key)).value == b"old" or result.expires_ms != expires_ms:
            wrong[f"kept by {name}"] = result.value, result.expires_ms

    for name, set_ttl in interfaces.setters().items():
        set_ttl(key := f"{name.replace(' ', '-')}-new")
        if abs(left_s(key) - TTL_S) > TOLERANCE_S:
            wrong[f"set by {name}"] = left_s(key)
    assert wrong == {}
