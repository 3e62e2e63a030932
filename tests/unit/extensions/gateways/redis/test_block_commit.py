"""Tests for atomic transactions, WATCH, and the write that queued blocks share."""

import itertools
from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.extensions.gateways.redis import block_commit, command_context
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.extensions.gateways.redis.transaction_commands import ATOMIC_COMMANDS_MAX
from kvctl_node.coordinator.linearizable.writes import Write
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

INCREMENT = "MULTI; INCR lin; EXEC"


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch) -> MemoryGateway:
    monkeypatch.setattr(command_context, "monotonic", lambda: 0.0)
    return MemoryGateway()


def send(gateway: MemoryGateway, line: str, session: RedisSession | None = None) -> RedisSession:
    session = session or gateway.session()
    for command in line.encode().split(b";"):
        gateway.send(session, *command.split())
    return session


def last_reply(gateway: MemoryGateway, session: RedisSession) -> str:
    gateway.complete_all()
    return gateway.read_responses(session).decode().splitlines()[-1].split()[0]


def test_a_transaction_is_one_write_despite_an_error_in_it(gateway: MemoryGateway) -> None:
    replies = gateway.pipeline(
        "MULTI; SET lin a; INCR lin; EXPIRE lin 9; APPEND lin b; EXEC; GET lin"
    )
    assert replies.endswith("*4 +OK -ERR value is not an integer or out of range :1 :2 $2 ab")
    assert gateway.batch.puts == 1


def test_time_stands_still(gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch) -> None:
    times_us = itertools.count(10**15, 10**6)
    monkeypatch.setattr(command_context.GatewayContext, "now_us", lambda _: next(times_us))
    assert gateway.pipeline("MULTI; SET lin a PX 5; PTTL lin; EXEC").endswith(":5")
    assert gateway.pipeline("MULTI; APPEND lin b; GET lin; EXEC").endswith("ab")


def test_queued_blocks_share_a_write_and_reply_only_after_it(gateway: MemoryGateway) -> None:
    sessions = [send(gateway, INCREMENT) for _ in range(20)]
    for _ in range(3):
        gateway.step()
    assert all(session.replies[-1].data is None for session in sessions[1:])
    assert [last_reply(gateway, session) for session in sessions] == [
        f":{n + 1}" for n in range(20)
    ]
    assert (gateway.batch.gets, gateway.batch.puts) == (2, 2)


@pytest.mark.parametrize(("prefix", "reply"), [("GET lin", ":11"), ("WATCH lin", "*-1")])
def test_a_write_before_the_commit_repeats_the_round(
    gateway: MemoryGateway, prefix: str, reply: str
) -> None:
    session = send(gateway, f"{prefix}; {INCREMENT}")
    gateway.step()
    gateway.step()
    gateway.batch.write(b"lin", Write(b"10", None))
    assert last_reply(gateway, session) == reply


@pytest.mark.parametrize(("round_s", "second"), [(1, "-INDETERMINATE"), (0, "-UNAVAILABLE")])
def test_an_unknown_outcome_is_reported_to_its_round_and_never_retried(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch, round_s: int, second: str
) -> None:
    monkeypatch.setattr(block_commit, "ROUND_S", round_s)
    sessions = send(gateway, f"GET lin; {INCREMENT}"), send(gateway, INCREMENT)
    gateway.step()
    gateway.step()
    gateway.batch.failures[b"lin"] = IndeterminateError("no reply")
    assert [last_reply(gateway, session) for session in sessions] == ["-INDETERMINATE", second]
    assert (gateway.batch.gets, gateway.batch.puts) == (2, 1)


@example(events=["send"] * 5, tick_s=block_commit.ROUND_S * 0.6)
@given(
    events=st.lists(st.sampled_from(["send", "send", "step", "step", "bypass"]), max_size=30),
    tick_s=st.sampled_from([0, 0.3, 0.6, 2, 8]).map(lambda rounds: rounds * block_commit.ROUND_S),
)
def test_a_block_is_applied_once_or_rejected_however_slow_its_round_is(
    events: list[str], tick_s: float
) -> None:
    """Each reading of the clock takes `tick_s`, so that rounds end early and blocks time out."""
    with patch.object(command_context, "monotonic", itertools.count(0, tick_s).__next__):
        gateway, sessions, totals = MemoryGateway(), [], []
        for event in events:
            if event == "send":
                sessions.append(send(gateway, INCREMENT))
            elif event == "bypass":
                totals.append(gateway.batch.write(b"lin", Write(None, None, by=1)).total)
            elif gateway.batch.in_flight:
                gateway.step()
        replies = [last_reply(gateway, session) for session in sessions]
    applied = [int(reply[1:]) for reply in replies if reply != "-UNAVAILABLE"]
    assert applied == sorted(applied)
    final = gateway.batch.write(b"lin", Write(None, None, by=1)).total
    assert sorted(totals + applied) == list(range(1, final))


def test_watch_inside_a_transaction_fails_alone(gateway: MemoryGateway) -> None:
    replies = gateway.pipeline("MULTI; INCR lin; WATCH lin; INCR lin; EXEC")
    assert replies == "+OK +QUEUED -ERR WATCH inside MULTI is not allowed +QUEUED *2 :1 :2"


def test_only_the_first_watcher_in_a_round_commits(gateway: MemoryGateway) -> None:
    sessions = [send(gateway, "WATCH lin") for _ in range(3)]
    for session in sessions:
        send(gateway, INCREMENT, session)
    assert [last_reply(gateway, session) for session in sessions] == [":1", "*-1", "*-1"]


@pytest.mark.parametrize(
    ("before", "reply"),
    [
        ("SET lin 1; WATCH lin; SET lin 1", "*-1"),
        ("SET lin 1; WATCH lin; DEL lin; WATCH lin", "*-1"),
        ("WATCH lin; SET lin 1; UNWATCH", ":2"),
        ("WATCH lin; SET lin 1; MULTI; DISCARD", ":2"),
        ("WATCH lin; SET lin 1; DEL lin", ":1"),  # The documented limit.
        ("WATCH lin lin2", "-EXECABORT"),
        ("WATCH lin; WATCH plain", "-EXECABORT"),
        ("WATCH lin2", "-EXECABORT"),
        ("WATCH plain", ":1"),
    ],
)
@pytest.mark.parametrize("batches", [False, True])
def test_watch(gateway: MemoryGateway, before: str, reply: str, batches: bool) -> None:
    gateway.store.batches_transactions = batches
    assert last_reply(gateway, send(gateway, f"{before}; {INCREMENT}")) == reply


def test_a_failed_watch_fails_one_transaction(gateway: MemoryGateway) -> None:
    session = send(gateway, f"WATCH lin; {INCREMENT}")
    gateway.batch.failures[b"lin"] = UnavailableError("no quorum")
    gateway.step()
    gateway.batch.failures.clear()
    assert last_reply(gateway, session) == "-EXECABORT"
    assert last_reply(gateway, send(gateway, INCREMENT, session)) == ":1"


@pytest.mark.parametrize(
    "commands",
    [
        *("GET lin2", "GET plain", "SADD lin x", "DBSIZE", "HSET lin a b", "EVAL return 0"),
        *("SETRANGE lin 2000000 x", "MSETNX lin 1 lin2 2"),
        pytest.param("SETRANGE lin 1000000 x" + "; GET lin" * 17, id="large reply"),
        pytest.param(";".join(["PING"] * ATOMIC_COMMANDS_MAX), id="many commands"),
    ],
)
def test_a_rejected_transaction_applies_nothing(gateway: MemoryGateway, commands: str) -> None:
    assert last_reply(gateway, send(gateway, f"MULTI; INCR lin; {commands}; EXEC")) == "-EXECABORT"
    assert gateway.batch.puts == 0
