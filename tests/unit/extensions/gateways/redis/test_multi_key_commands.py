"""Tests for multi-key commands that take longer than the timeout of one operation."""

from unittest.mock import Mock

import pytest

from kvctl.extensions.gateways.redis.command_context import PAGE_KEYS
from kvctl.extensions.gateways.redis.dispatch import dispatch
from kvctl.extensions.gateways.redis.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.extensions.gateways.redis.resp_encoder import encode
from kvctl.extensions.gateways.redis.session import UNSENT_BYTES_MAX
from kvctl_node.errors import UnavailableError
from tests.unit.extensions.gateways.redis.memory_batch import MemoryGateway

KEYS = [b"k%d" % number for number in range(1500)]
PAIRS = [word for key in KEYS for word in (key, key.upper())]


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch) -> MemoryGateway:
    """A gateway whose cluster takes 2 ms per request, so that `KEYS` take at least 3 s."""
    gateway = MemoryGateway()
    batch = gateway.batch
    monkeypatch.setattr(
        "kvctl.extensions.gateways.redis.command_context.monotonic",
        lambda: (batch.puts + batch.gets) * 0.002,
    )
    gateway.store.scheduler.submit()  # Read the new clock.
    return gateway


def execute(gateway: MemoryGateway, *arguments: bytes) -> bytes:
    return gateway.execute(gateway.session(), b" ".join(arguments))


def test_each_key_has_its_own_timeout(gateway: MemoryGateway) -> None:
    assert execute(gateway, b"MSET", *PAIRS, b"k0", b"last") == b"+OK\r\n"
    values = [None, b"last", *(key.upper() for key in KEYS[1:])]
    assert execute(gateway, b"MGET", b"missing", *KEYS) == encode(values, 2)
    assert execute(gateway, b"EXISTS", *KEYS, b"k0", b"missing") == b":1501\r\n"
    assert execute(gateway, b"DEL", *KEYS, b"k0", b"missing") == b":1500\r\n"
    assert execute(gateway, b"EXISTS", *KEYS) == b":0\r\n"


def test_a_large_command_holds_back_only_its_own_connection(gateway: MemoryGateway) -> None:
    session, other = gateway.session(), gateway.session()
    gateway.send(session, b"MSET", *PAIRS)
    assert session.is_full
    gateway.send(other, b"GET", KEYS[-1])
    gateway.complete_all()
    assert gateway.read_responses(other) == b"$-1\r\n"
    assert gateway.read_responses(session) == b"+OK\r\n"
    assert not session.is_full


def test_many_moderate_commands_do_not_time_each_other_out(gateway: MemoryGateway) -> None:
    sessions = [gateway.session() for _ in range(15)]
    for number, session in enumerate(sessions):
        session_keys = KEYS[number::15]
        dispatch(gateway.store, session, [b"EXISTS", *session_keys])
    gateway.store.scheduler.submit()
    gateway.complete_all()
    assert {gateway.read_responses(session) for session in sessions} == {b":0\r\n"}


@pytest.mark.parametrize(
    ("failing", "code"), [(KEYS, b"-UNAVAILABLE "), (KEYS[100:101], b"-INDETERMINATE ")]
)
def test_a_large_command_stops_after_a_failure(
    gateway: MemoryGateway, failing: list[bytes], code: bytes
) -> None:
    gateway.batch.failures = dict.fromkeys(failing, UnavailableError("no quorum"))
    assert execute(gateway, b"DEL", *KEYS).startswith(code)
    assert gateway.batch.gets < len(KEYS) / 2
    assert bool(gateway.batch.objects) == (code == b"-INDETERMINATE ")


def test_an_invalid_last_key_prevents_all_writes(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.send(session, b"MSET", *PAIRS, b"", b"value")
    gateway.complete_all()
    assert gateway.read_responses(session).startswith(b"-ERR ")
    assert not gateway.batch.puts


def test_only_the_keys_after_the_first_window_wait_out_a_stall(gateway: MemoryGateway) -> None:
    execute(gateway, b"MSET", *PAIRS)
    first, *_, last = gateway.batch.timeouts
    assert first is None  # the client's default
    assert last is not None and last > OPERATION_TIMEOUT_S


def test_flushdb_deletes_every_page_of_keys(gateway: MemoryGateway) -> None:
    execute(gateway, b"MSET", *PAIRS)
    assert gateway.pipeline("SADD s a; SET lin a; FLUSHDB now") == ":1 +OK -ERR syntax error"
    assert execute(gateway, b"FLUSHDB", b"async") == b"+OK\r\n"
    assert execute(gateway, b"DBSIZE") == b":0\r\n"
    assert execute(gateway, b"FLUSHALL") == b"+OK\r\n"


def test_an_incomplete_flush_is_indeterminate(gateway: MemoryGateway) -> None:
    execute(gateway, b"MSET", *PAIRS)
    later = execute(gateway, b"KEYS", b"*").split()[2::2][PAGE_KEYS:]
    gateway.batch.failures = dict.fromkeys(later, UnavailableError("no quorum"))
    assert execute(gateway, b"FLUSHDB").startswith(b"-INDETERMINATE ")
    assert execute(gateway, b"FLUSHDB").startswith(b"-UNAVAILABLE ")


def test_mget_encodes_its_reply_only_as_the_client_reads(gateway: MemoryGateway) -> None:
    value, session = b"v" * 100_000, gateway.session()
    execute(gateway, b"SET", b"k", value)
    gateway.send(session, b"MGET", *[b"k", b"missing"] * 50)
    gateway.send(session, b"PING")
    gateway.complete_all()
    chunks = list(iter(lambda: gateway.read_responses(session), b""))
    assert max(map(len, chunks)) < 2 * UNSENT_BYTES_MAX
    assert b"".join(chunks) == encode([value, None] * 50, 2) + b"+PONG\r\n"


def test_mget_limits_the_size_of_distinct_values(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.extensions.gateways.redis.multi_key_commands.MGET_BYTES_MAX", 3)
    execute(gateway, b"MSET a 123 b 4")
    assert execute(gateway, b"MGET a a") == encode([b"123", b"123"], 2)
    assert execute(gateway, b"MGET a b").startswith(b"-ERR the values exceed")


def fail_scans(gateway: MemoryGateway, *, after_pages: int) -> None:
    """Make every page fail once this many have been read."""
    scan, pages = gateway.batch.scan, iter(range(after_pages))

    def scan_or_fail(*arguments, on_done, **options) -> None:
        if next(pages, None) is None:
            on_done(Mock(result=Mock(side_effect=UnavailableError("no quorum"))))
        else:
            scan(*arguments, on_done=on_done, **options)

    gateway.batch.scan = scan_or_fail


@pytest.mark.parametrize("command", ["KEYS *", "DBSIZE", "SCAN 0", "RANDOMKEY", "FLUSHDB"])
def test_a_failed_scan_is_an_error_and_the_connection_goes_on(
    gateway: MemoryGateway, command: str
) -> None:
    gateway.pipeline("SET k v")
    fail_scans(gateway, after_pages=0)
    session = gateway.session()
    assert gateway.execute(session, command).startswith(b"-UNAVAILABLE ")
    assert not session.is_full
    assert gateway.execute(session, "GET k") == encode(b"v", 2)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "code"),
    [
        (b"DBSIZE", b"-UNAVAILABLE "),
        (b"KEYS *", b"-UNAVAILABLE "),
        (b"FLUSHDB", b"-INDETERMINATE "),
    ],
)
def test_a_scan_that_fails_after_its_first_page_has_no_partial_result(
    gateway: MemoryGateway, command: bytes, code: bytes
) -> None:
    execute(gateway, b"MSET", *PAIRS)
    assert execute(gateway, b"DBSIZE") == encode(len(KEYS), 2)
    fail_scans(gateway, after_pages=1)
    assert execute(gateway, command).startswith(code)
