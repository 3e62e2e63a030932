"""Tests for Lua scripts: what they commit, their limits, their cache and their worker."""

from __future__ import annotations

import selectors
import signal

import pytest

from kvctl.gateway.redis import script_commands, script_worker
from kvctl.gateway.redis.block import Attempt, AttemptResult, Block
from kvctl.gateway.redis.lua_interpreter import digest_of
from kvctl.gateway.redis.read_modify_write import ABSENT, Entry
from tests.unit.gateway.redis.memory_batch import MemoryGateway

WRITE = "redis.call('incr', KEYS[1])"


@pytest.fixture
def gateway() -> MemoryGateway:
    return MemoryGateway(scripts=True)


def evaluate(gateway: MemoryGateway, source: str, keys: bytes = b"1 lin") -> str:
    gateway.send(session := gateway.session(), b"EVAL", source.encode(), *keys.split())
    gateway.complete_all()
    return gateway.read_responses(session).decode().strip()


@pytest.mark.parametrize("source", ["", "return nil", "return redis.call('get', KEYS[1])"])
def test_a_script_can_return_nothing(gateway: MemoryGateway, source: str) -> None:
    assert evaluate(gateway, source) == "$-1"


def test_an_ordinary_error_commits_earlier_writes(gateway: MemoryGateway) -> None:
    assert evaluate(gateway, f"{WRITE} error('oops')").startswith("-ERR user_script:1: oops")
    assert evaluate(gateway, f"return {WRITE}") == ":2"


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("redis.pcall('set', 'lin2', 1)", "only one key"),
        ("redis.pcall('hset', KEYS[1], 1, 1)", "HSET is not supported"),
        ("redis.pcall('setrange', KEYS[1], 2e6, 1)", "a value exceeds"),
        ("return cmsgpack.pack(1)", "'cmsgpack' is not supported"),
        ("local function spin() while true do end end xpcall(spin, spin)", "Lua instructions"),
        ("while true do redis.call('ping') end", "5000 commands"),
        ("local s = 'x' while true do s = s .. s end", "memory limit"),
    ],
)
def test_an_abort_commits_nothing_even_in_pcall(
    gateway: MemoryGateway, body: str, reason: str
) -> None:
    assert reason in evaluate(gateway, f"{WRITE} pcall(function() {body} end) return 1")
    assert evaluate(gateway, f"return {WRITE}") == ":1"


@pytest.mark.parametrize("keys", [b"2 lin lin2", b"1 plain", b"0", b"-1", b"2 lin", b"x"])
def test_a_script_needs_one_linearizable_key(gateway: MemoryGateway, keys: bytes) -> None:
    assert evaluate(gateway, "redis.call('incr', KEYS[1] or 'lin')", keys).startswith("-ERR")
    assert gateway.batch.puts == 0


@pytest.mark.parametrize("source", ["x = 1", "redis.call = 1", "rawset(_G, 'redis', 1)"])
def test_a_script_cannot_change_the_next_ones_globals(gateway: MemoryGateway, source: str) -> None:
    assert "readonly table" in evaluate(gateway, source)


def test_disabled_scripts_name_the_flag() -> None:
    assert MemoryGateway().pipeline("EVAL x 0; EVALSHA x 0; SCRIPT LOAD x").count(" --scripts") == 3


def test_cache(gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(script_commands, "SCRIPTS_MAX", 2)
    a, b, c = (digest_of(b"return(%d)" % number).decode() for number in (1, 2, 3))
    assert gateway.pipeline(
        f"SCRIPT LOAD return(1); EVAL return(2) 0; EVALSHA {a.upper()} 0; EVAL return(3) 0;"
        f"SCRIPT EXISTS {a} {b} {c}; SCRIPT FLUSH; EVALSHA {a} 0"
    ).startswith(f"$40 {a} :2 :1 :3 *3 :1 :0 :1 +OK -NOSCRIPT")
    assert "Error compiling" in gateway.pipeline("SCRIPT LOAD return(")
    assert "too large" in evaluate(gateway, " " * (script_commands.SCRIPT_BYTES_MAX + 1))
    assert not gateway.store.scripts


@pytest.mark.slow
def test_a_failed_worker_fails_one_script_and_is_replaced() -> None:
    pytest.importorskip("lupa")
    selector = selectors.DefaultSelector()
    worker = script_worker.ScriptWorker(selector)

    def run(source: str, timeout_s: float = 60) -> AttemptResult:
        results: list[AttemptResult] = []
        command = [b"EVALSHA", b"digest", b"1", b"lin", bytes(1 << 20)]
        block = Block([command], 2, scripts={b"digest": f"{WRITE} {source}".encode()})
        worker.submit(Attempt(block, b"lin", ABSENT, 0, 100), timeout_s, results.append)
        while not results:
            worker.poll()
            if selector.select(0.01):
                worker.transfer()
        return results[0]

    try:
        written, reply = run("return ARGV[1]:find('.-.-.-x')")
        assert (written, b"CPU time limit" in reply) == (None, True)
        assert run("return ARGV[1]").written == Entry(b"1")
        worker.process.send_signal(signal.SIGSTOP)
        written, reply = run("return 1", timeout_s=0.01)
        assert (written, reply.split()[0]) == (None, b"-UNAVAILABLE")
        worker.process.send_signal(signal.SIGCONT)
        assert run("return 2").reply == b":2\r\n"
    finally:
        worker.stop()
        selector.close()
