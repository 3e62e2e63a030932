"""The commands that job queues send in seeded runs get the same replies from a real Redis server.

Redis cannot follow simulated time. After each command, the test therefore compares and notes the
TTLs of its keys, postpones them, and later deletes a key when its simulated time has come.
"""

import io
import shutil
import socket
from collections import defaultdict
from contextlib import ExitStack

import pytest
import redis

import kvctl
from kvctl.extensions.gateways.redis.resp_encoder import encode
from tests.cluster.check.external_stores import redis_server
from tests.support.queue_programs import QUEUES, process_orders

pytestmark = [
    pytest.mark.long,
    pytest.mark.filterwarnings("ignore:You're running the worker with"),
    # A simulated crash can end arq between creating a coroutine and starting it.
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited:RuntimeWarning"),
    pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed"),
]

RUNS = 12
POSTPONED_MS = 10**11
NOT_SENT = {
    b"INFO",
    b"CLIENT",
    b"PUBLISH",
    b"SUBSCRIBE",
    b"PSUBSCRIBE",
    b"UNSUBSCRIBE",
    b"PUNSUBSCRIBE",
}
"""Their replies depend on the process, or on when it notices that a subscriber has gone."""
BLOCKING = {b"BLPOP", b"BRPOP", b"BLMOVE"}


def read_reply(stream):
    line = stream.readline()[:-2]
    kind, text = line[:1], line[1:]
    if kind == b"_" or line in (b"$-1", b"*-1"):
        return None
    if kind == b"$":
        return stream.read(int(text) + 2)[:-2]
    if kind in b"*~%":
        return [read_reply(stream) for _ in range(int(text) * (2 if kind == b"%" else 1))]
    return line.split()[0] if kind == b"-" else float(text) if kind == b"," else line


def normalize(words, reply, queued):
    """Remove what Redis leaves unspecified, or derives from the real time."""
    if words[0] == b"EXEC" and reply:
        return [normalize(*pair, ()) for pair in zip(queued, reply, strict=True)]
    if words[0] in (b"HELLO", b"XADD", b"INFO", b"PUBLISH"):
        return bool(reply)
    if words[0] in (b"TTL", b"PTTL"):
        return min(int(reply[1:]), 0)
    if words[0] == b"HGETALL":
        return dict(zip(reply[::2], reply[1::2], strict=True))
    if words[0] == b"HINCRBYFLOAT":
        return round(float(reply), 9)  # Redis adds in extended precision.
    return sorted(reply) if words[0] == b"SMEMBERS" else reply


def record_runs(name, monkeypatch):
    """Return each run's commands, as (session, time, words, outcome) in order of execution."""
    from kvctl.extensions.simulate.redis.fakeredis_server import _Session

    runs, execute = defaultdict(list), _Session.execute

    def record(session, words):
        is_queued = session.is_in_multi and words[0] != b"EXEC"
        executed, run = execute(session, words), session._owner.run
        if executed.reply is not None and (is_queued or words[0] not in NOT_SENT):
            runs[run].append((session, run.clock.time_s, words, executed))
        return executed

    monkeypatch.setattr(_Session, "execute", record)
    test = kvctl.simulate(redis=True, runs=RUNS)
    test(lambda sim: process_orders(sim, name, is_idempotent=False))()
    return runs.values()


def compare(commands, admin, connect):
    streams, queued, deadlines_s = defaultdict(connect), defaultdict(list), {}
    admin.flushall()
    admin.script_flush()
    for session, now_s, words, executed in commands:
        for key in [key for key, at_s in deadlines_s.items() if at_s < now_s]:
            admin.delete(key)
            del deadlines_s[key]
        stream = streams[session]
        stream.write(encode([*words[:-1], b"0.01"] if words[0] in BLOCKING else words, 2))
        stream.flush()
        real, simulated = read_reply(stream), read_reply(io.BytesIO(executed.reply))
        if real == simulated == b"+QUEUED":
            queued[session].append(words)
            continue
        block = queued.pop(session, ())
        assert normalize(words, simulated, block) == normalize(words, real, block), (words, block)
        for key, ttl_s in executed.use.written.items():
            if (ttl_ms := admin.pttl(key)) < 0:
                deadlines_s.pop(key, None)
            elif ttl_ms < POSTPONED_MS / 2:
                assert ttl_s == pytest.approx(ttl_ms / 1000, abs=5), words
                deadlines_s[key] = now_s + ttl_s
                admin.pexpire(key, POSTPONED_MS)
            assert (key in deadlines_s) == bool(ttl_s), words


@pytest.mark.parametrize("name", QUEUES)
def test_replies_match_those_of_redis(name, monkeypatch, tmp_path):
    pytest.importorskip(name)
    runs = record_runs(name, monkeypatch)
    assert sum(map(len, runs)) > 20 * RUNS
    with (
        redis_server(tmp_path, "--hz 500") as url,
        redis.from_url(url) as admin,
        ExitStack() as stack,
    ):

        def connect():
            address = "127.0.0.1", int(url.rpartition(":")[2])
            connection = stack.enter_context(socket.create_connection(address, timeout=30))
            return stack.enter_context(connection.makefile("rwb"))

        for commands in runs:
            compare(commands, admin, connect)
