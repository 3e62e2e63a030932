"""A seeded comparison of random transactions and scripts with a real Redis server.

It covers the gateway, and both servers of `kvctl.simulate`.
"""

import random
import re
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest
import redis

import kvctl
from kvctl.extensions.gateways.redis.resp_encoder import encode
from tests.support.ports import free_ports
from tests.support.redis_programs import PORT
from tests.support.waiting import attempts
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("redis-server"), reason="redis-server is not installed"),
]

Commands = list[list[str]]
COMMANDS = """
    GET K, SET K V, SET K V NX, SET K V XX GET, SET K V KEEPTTL, SET K V EXAT T, SETNX K V,
    GETSET K V, APPEND K V, STRLEN K, INCR K, DECR K, INCRBY K V, DECRBY K N, DEL K K, EXISTS K K,
    MGET K K, MSET K V K V, EXPIREAT K T, EXPIREAT K T GT, EXPIREAT K T NX, EXPIRE K 0, PERSIST K,
    EXPIRETIME K, GETEX K PERSIST, SETRANGE K N V, GETRANGE K 0 N, GETBIT K N, BITCOUNT K, TYPE K,
    SCARD K, SET K V EX 0, GETDEL K, PING, ECHO V, MSETNX K V K V,
    GETEX K PXAT M, PEXPIREAT K M LT, SET K V PXAT M, SETBIT K N 1, BITPOS K 1 N
"""
WORDS = {
    "K": ["lin"],
    "V": ["0", "1", "-7", "41", "", "a b", "007", "1.5", "9223372036854775807"],
    "N": ["0", "1", "3", "-1"],
    "T": ["4000000000", "4100000000"],
    "M": ["4000000000001", "4000000000999"],
}
STATEMENTS = (
    *["r[#r + 1] = redis.call(%s)", "r[#r + 1] = redis.pcall(%s)"] * 3,
    "r[#r + 1] = {pcall(redis.call, %s)}",
    "r[#r + 1] = type(redis.pcall(%s))",
    "r[#r + 1] = cjson.encode({pcall(redis.call, %s)})",
    "if not redis.call(%s) then return r end",
    "if redis.call(%s) == 1 then error('oops') end",
)
EXPRESSIONS = (
    *("nil", "true", "false", "-3.9", "2^53", "{1, nil, 2}", "{{}, {false}}", "ARGV", "KEYS"),
    *("{ok = 'a'}", "{err = 'B c'}", "undefined", "1 + {}", "(", "error({err = 'A b'})"),
    *("redis.error_reply('a')", "redis.error_reply('-A b')", "redis.status_reply('a')"),
    *("redis.sha1hex(ARGV[1])", "redis.pcall('get')", "redis.pcall()", "redis.pcall('get', {})"),
    "redis.call('append', KEYS[1], 0.25)",
    "redis.call('incrby', KEYS[1], 1e3)",
    "(pcall(cjson.decode, '{'))",
    "math.randomseed(#r) or {math.random(100), math.random(-9, 1e9), tostring(math.random())}",
    *("redis.log(ARGV[1])", "redis.log(ARGV[1], 1)", "redis.sha1hex(false)"),
    *("{double = 1.5}", "{map = {a = 1}}", "{set = {a = true}}", "redis.pcall('incr').err"),
    "redis.setresp(3) or {true, false, type(redis.pcall('get', KEYS[1]))}",
    r"""cjson.encode(cjson.decode('[1.5, 1e20, null, {"a/": ["\\u00e9\\n", false]}, {}]'))""",
)


def random_command(rng: random.Random) -> list[str]:
    return [rng.choice(WORDS.get(word, [word])) for word in rng.choice(COMMANDS.split(",")).split()]


def random_script(rng: random.Random) -> list[str]:
    lines = [
        rng.choice(STATEMENTS) % ", ".join(map(repr, random_command(rng)))
        for _ in range(rng.randrange(5))
    ]
    # The parentheses prevent a tail call, whose errors have no line number in the gateway.
    result = rng.choice(["{r, %s}", "(%s)"]) % rng.choice(EXPRESSIONS)
    source = "\n".join(["local r = {}", *lines, f"return {result}"])
    return ["EVAL", source, "1", "lin", rng.choice(WORDS["V"])]


def random_block(rng: random.Random) -> Commands:
    if rng.random() < 0.4:
        return [random_script(rng)]
    makers = rng.choices([random_command, random_script], [5, 1], k=rng.randrange(6))
    watch = [["WATCH", "lin"], random_command(rng)] if rng.random() < 0.4 else []
    extra = rng.choice(
        ["PING"] * 9 + ["GET", "MULTI", "UNWATCH", "WATCH lin", "EVALSHA 0 0"]
    ).split()
    end = "EXEC" if rng.random() < 0.9 else "DISCARD"
    return [*watch, ["MULTI"], *(make(rng) for make in makers), extra, [end]]


def exchange(connection: socket.socket, commands: Commands) -> bytes:
    connection.sendall(b"".join(encode(words, 2) for words in [*commands, ["ECHO", "END"]]))
    data, end = b"", encode("END", 2)
    while not data.endswith(end):
        data += connection.recv(1 << 16) or pytest.fail("the server closed the connection")
    return data.removesuffix(end)


@pytest.fixture
def real_redis(tmp_path: Path) -> Iterator[Callable[[Commands], bytes]]:
    [port] = free_ports(1)
    options = ["--bind", "127.0.0.1", "--port", str(port), "--save", "", "--dir", str(tmp_path)]

    with subprocess.Popen(["redis-server", *options], stdout=subprocess.DEVNULL) as server:
        try:
            for _ in attempts("Redis to listen"):
                with socket.socket() as probe:
                    if not probe.connect_ex(("127.0.0.1", port)):
                        break
            with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
                if not re.search(rb"redis_version:7\.", exchange(connection, [["INFO", "server"]])):
                    pytest.skip("the gateway's error messages are those of Redis 7")
                yield partial(exchange, connection)
        finally:
            server.kill()


@pytest.mark.ci
@pytest.mark.parametrize("count", [300, pytest.param(10_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_and_state_match_redis(
    real_redis: Callable[[Commands], bytes], protocol: int, count: int
) -> None:
    gateway, rng = MemoryGateway(scripts=True), random.Random(protocol)
    session = gateway.session()
    gateway.execute(session, f"HELLO {protocol}")
    real_redis([["HELLO", str(protocol)]])
    for _ in range(count):
        commands = [*random_block(rng), ["GET", "lin"], ["PEXPIRETIME", "lin"]]
        for words in commands:
            gateway.send(session, *map(str.encode, words))
        gateway.complete_all()
        replies = gateway.read_responses(session)
        assert replies.splitlines() == real_redis(commands).splitlines(), commands


def compare_simulated(
    real_redis: Callable[[Commands], bytes],
    server: bool | str,
    protocol: int,
    blocks: list[Commands],
) -> None:
    def lines(replies: bytes) -> list[bytes]:
        # Clients read both nulls of RESP2 as the same value.
        return [b"$-1" if line == b"*-1" else line for line in replies.splitlines()]

    real_redis([["HELLO", str(protocol)]])
    expected = [lines(real_redis(commands)) for commands in blocks]

    def compare() -> None:
        connection = redis.Connection("127.0.0.1", PORT, protocol=protocol)
        connection.connect()
        for commands, replies in zip(blocks, expected, strict=True):
            assert lines(exchange(connection._sock, commands)) == replies, commands

    kvctl.simulate(redis=server, runs=1)(lambda sim: sim.run(compare))()


@pytest.mark.ci
@pytest.mark.parametrize("count", [60, pytest.param(600, marks=pytest.mark.long)])
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("server", [True, "gateway"], ids=["complete", "gateway"])
def test_simulated_servers_match_redis(
    real_redis: Callable[[Commands], bytes], server: bool | str, protocol: int, count: int
) -> None:
    pytest.importorskip("lupa")
    rng = random.Random(protocol)
    blocks = [[*random_block(rng), ["GET", "lin"], ["PEXPIRETIME", "lin"]] for _ in range(count)]
    compare_simulated(real_redis, server, protocol, blocks)


COLLECTION_COMMANDS = """
    SADD s X, SADD s X X, SREM s X, SMOVE s t X, SMOVE t s X, SISMEMBER s X, SINTERCARD 2 s t,
    HSET h X X, HSETNX h X X, HDEL h X, HINCRBY h X 0, HINCRBYFLOAT h X 0.25, HINCRBYFLOAT h f 0.1,
    ZADD z X X, ZADD z NX X X, ZADD z XX X X, ZADD z GT X X, ZINCRBY z 1 X, ZREM z X, ZPOPMIN z X,
    ZREMRANGEBYSCORE z X X, ZREMRANGEBYRANK z X X, RPUSH l X, LPUSHX l X, LPOP l, LPOP l 2,
    LREM l 0 X, LTRIM l X -1, LINSERT l BEFORE X X, LMOVE l m LEFT LEFT, XADD x X-1 a b, XDEL x X-1,
    XTRIM x MAXLEN X, XREADGROUP GROUP g c STREAMS x >, XACK x g X-1, PERSIST l, DEL s h z l x
"""


@pytest.mark.parametrize("count", [150, pytest.param(2000, marks=pytest.mark.long)])
def test_the_complete_server_aborts_a_watch_when_redis_does(
    real_redis: Callable[[Commands], bytes], count: int
) -> None:
    pytest.importorskip("fakeredis")
    rng, blocks = random.Random(0), []
    for template in rng.choices(COLLECTION_COMMANDS.split(","), k=count):
        name, *rest = template.split()
        command = [name, *(re.sub("^X(?!X)", rng.choice("012"), word) for word in rest)]
        blocks.append([["WATCH", *"sthzlx"], command, ["MULTI"], ["EXEC"]])
    compare_simulated(real_redis, True, 2, blocks)


@pytest.mark.parametrize("server", [True, "gateway"], ids=["complete", "gateway"])
def test_a_getex_that_keeps_the_expiry_aborts_a_watch(
    real_redis: Callable[[Commands], bytes], server: bool | str
) -> None:
    expiry = ["EXAT", "4000000000"]
    commands = [["SET", "lin", "1", *expiry], ["WATCH", "lin"], ["GETEX", "lin", *expiry]]
    compare_simulated(real_redis, server, 2, [[*commands, ["MULTI"], ["PING"], ["EXEC"]]])
