"""Tests for Lua scripts: what they commit, their limits, their cache and their worker."""

import itertools
import selectors
import signal

import pytest

from kvctl.extensions.gateways.redis import command_context, script_commands, script_worker
from kvctl.extensions.gateways.redis.block import Attempt, AttemptResult, Block
from kvctl.extensions.gateways.redis.lua_interpreter import digest_of
from kvctl.extensions.gateways.redis.read_modify_write import ABSENT, Entry
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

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


NUMBERS = {
    **{"19.99": "19.99", "0.1 + 0.2": "0.30000000000000004", "-1 / 3": "-0.3333333333333333"},
    **{"1e17": "1" + "0" * 17, "-2^62": str(-(2**62)), "2^63": "9223372036854776000"},
    **{"5e18": "5e+18", "1e-6": "0.000001", "1e-7": "1e-7", "0.0001234": "1.234e-4"},
    **{"0.0012345678": "0.0012345678", "12345.678912345678": "1.2345678912345678e+4"},
    **{"912345678901e7": "9123456789010000000"},
    **{"91234567891e8": "9.1234567891e+18", "tonumber('-0')": "0", "-1 / 0": "-inf"},
}


def test_a_number_is_stored_as_in_redis_7_2(gateway: MemoryGateway) -> None:
    store = "redis.call('set', KEYS[1], %s) return redis.call('get', KEYS[1])"
    assert {text: evaluate(gateway, store % text).split()[1] for text in NUMBERS} == NUMBERS


@pytest.mark.parametrize(
    ("source", "reply"),
    [
        ("return redis.call('incrby', KEYS[1], 1e17)", ":100000000000000000"),
        ("math.randomseed(1) return {math.random(100), math.random(100)}", "*2 :5 :46"),
        ("math.randomseed(2) return {math.random(100), math.random(5, 1e6)}", "*2 :92 :159087"),
        ("math.randomseed(-7.9) return math.random(1e6)", ":75212"),
        ("math.randomseed(1700000000123456) return math.random(1e6)", ":387444"),
        ("math.random(3, 2)", "-ERR user_script:1: bad argument #2 to 'random' (interval is"),
        ("redis.log('x')", "-ERR redis.log() requires two arguments or more."),
        ("redis.log('x', 'y')", "-ERR First argument must be a number"),
        ("redis.log(4, 'y')", "-ERR Invalid debug level."),
        ("redis.log(redis.LOG_WARNING, 'y')", "$-1"),
        ("return redis.sha1hex(false)", f"$40 {digest_of(b'').decode()}"),
        ("redis.set_repl(redis.REPL_ALL)", "$-1"),
        ("redis.set_repl(4)", "-ERR Invalid replication flags."),
        ("return redis.status_reply(1)", "-ERR wrong number or type of arguments"),
        ("return redis.call('msetnx', KEYS[1], 1) + redis.call('msetnx', KEYS[1], 2)", ":1"),
    ],
)
def test_the_libraries_match_redis_7_2(gateway: MemoryGateway, source: str, reply: str) -> None:
    assert " ".join(evaluate(gateway, source).split()).startswith(reply)


def test_scripts_that_share_a_write_each_read_the_clock_once(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    times_us = itertools.count(10**15)
    monkeypatch.setattr(command_context.GatewayContext, "now_us", lambda _: next(times_us))
    script = "EVAL return{redis.call('time')[2]+0,redis.call('time')[2]+0} 1 lin"
    replies = gateway.pipeline(";".join([script] * 20))
    assert replies == " ".join(f"*2 :{time_us} :{time_us}" for time_us in range(20))


def test_an_ordinary_error_commits_earlier_writes(gateway: MemoryGateway) -> None:
    assert evaluate(gateway, f"{WRITE} error('oops')").startswith("-ERR user_script:1: oops")
    assert evaluate(gateway, f"return {WRITE}") == ":2"


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("redis.pcall('set', 'lin2', 1)", "only one key"),
        ("redis.pcall('del', 'lin2')", "only one key"),
        ("redis.pcall('msetnx', KEYS[1], 1, 'lin2', 1)", "MSETNX is not supported on several"),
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
    assert "too large" in evaluate(gateway, " " * (script_commands.SCRIPT_BYTES_MAX + 1))
    assert not gateway.store.scripts


@pytest.mark.parametrize("source", ["return(", "#!lua"])
@pytest.mark.parametrize(
    "load", ["EVAL %s 0", "EVAL %s 1 lin", "SCRIPT LOAD %s", "MULTI; EVAL %s 1 lin; EXEC"]
)
def test_a_script_that_does_not_compile_is_never_cached(
    gateway: MemoryGateway, load: str, source: str
) -> None:
    digest = digest_of(source.encode()).decode()
    replies = gateway.pipeline(f"{load % source}; SCRIPT EXISTS {digest}; EVALSHA {digest} 0")
    assert "Error compiling" in replies or "#! line is not supported" in replies
    assert " *1 :0 -NOSCRIPT" in replies


def test_a_transaction_caches_its_scripts_in_order(gateway: MemoryGateway) -> None:
    by_digest = f"EVALSHA {digest_of(b'return(7)').decode()} 0"
    replies = gateway.pipeline(f"MULTI; {by_digest}; EVAL return(7) 0; {by_digest}; EXEC")
    assert replies.endswith("*3 -NOSCRIPT No matching script. Please use EVAL. :7 :7")


@pytest.mark.ci
@pytest.mark.slow
def test_a_failed_worker_fails_one_script_and_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("lupa")
    selector = selectors.DefaultSelector()
    worker = script_worker.ScriptWorker(selector)

    def run(source: str, timeout_s: float | None = 60) -> AttemptResult:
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
        monkeypatch.setattr(script_worker, "OPERATION_TIMEOUT_S", 0.01)
        written, reply = run("return 1", timeout_s=None)
        assert (written, reply.split()[0]) == (None, b"-UNAVAILABLE")
        worker.process.send_signal(signal.SIGCONT)
        assert run("return 2").reply == b":2\r\n"
    finally:
        worker.stop()
        selector.close()
