"""Gateway commands respond as Redis does, or explain why they are unsupported."""

from __future__ import annotations

from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.gateway import key_scheduler, scan_commands
from kvctl.gateway.dispatch import COMMANDS, UNSUPPORTED
from kvctl.gateway.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.gateway.resp_encoder import encode
from kvctl.gateway.resp_parser import RespParser
from kvctl.gateway.scan_commands import Pattern
from kvctl.gateway.session import PENDING_REPLIES_MAX, RedisSession
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.cli.fake_client import stored
from tests.unit.gateway.memory_batch import IN_FLIGHT, MemoryGateway


@pytest.fixture
def gateway() -> MemoryGateway:
    return MemoryGateway()


KEYS = (b"a", b"b", b"c", b"d", b"e")
keys = st.sampled_from(KEYS)
values = st.sampled_from((b"", b"1", b"long\r\nvalue"))
commands = st.one_of(
    st.tuples(st.just(b"GET"), keys),
    st.tuples(st.just(b"SET"), keys, values),
    st.tuples(st.just(b"DEL"), keys),
    st.tuples(st.just(b"DEL"), keys, keys),
    st.tuples(st.just(b"EXISTS"), keys, keys),
    st.tuples(st.just(b"STRLEN"), keys),
    st.tuples(st.just(b"MGET"), keys, keys),
    st.tuples(st.just(b"MSET"), keys, values, keys, values),
    st.tuples(st.just(b"ECHO"), values),
)
steps = st.lists(st.tuples(st.integers(0, 2), commands) | st.integers(0, 99), max_size=40)


def redis(data: dict[bytes, bytes], command: tuple[bytes, ...]) -> bytes:
    """Apply `command` to `data` and return the response that Redis would send."""
    name, *args = command
    if name in {b"SET", b"MSET"}:
        data.update(zip(args[::2], args[1::2], strict=True))
        return b"+OK\r\n"
    if name == b"DEL":
        return encode(len([data.pop(key) for key in set(args) if key in data]), 2)
    if name == b"EXISTS":
        return encode(sum(key in data for key in args), 2)
    if name == b"MGET":
        return encode([data.get(key) for key in args], 2)
    if name == b"STRLEN":
        return encode(len(data.get(args[0], b"")), 2)
    return encode(data.get(args[0]) if name == b"GET" else args[0], 2)


@given(steps)
def test_whoever_asks_gets_what_redis_would_have_answered(
    steps: list[tuple[int, tuple[bytes, ...]] | int],
) -> None:
    """Three connections run concurrently. An integer step completes one in-flight request."""
    gateway = MemoryGateway()
    sessions = [gateway.session() for _ in range(3)]
    expected, received = [b"", b"", b""], [b"", b"", b""]
    data: dict[bytes, bytes] = {}
    for step in steps:
        if isinstance(step, int):
            if gateway.batch.under_way:
                gateway.batch.settle(step)
                gateway.store.scheduler.submit()
            received = [a + gateway.answers(b) for a, b in zip(received, sessions, strict=True)]
        else:
            number, command = step
            gateway.say(sessions[number], *command)
            expected[number] += redis(data, command)
    gateway.settle_all()
    received = [a + gateway.answers(b) for a, b in zip(received, sessions, strict=True)]
    assert received == expected


def test_operations_that_wait_side_by_side_share_a_request(gateway: MemoryGateway) -> None:
    session = gateway.session()
    for number in range(100):
        gateway.say(session, b"SET", b"hot", b"%d" % number)
    for _ in range(100):
        gateway.say(session, b"GET", b"hot")
    gateway.settle_all()
    assert gateway.answers(session) == b"+OK\r\n" * 100 + b"$2\r\n99\r\n" * 100
    assert (gateway.batch.puts, gateway.batch.gets) == (2, 1)


def test_nothing_is_chosen_among_siblings(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.objects[b"k"] = stored(b"red", b"blue")
    for line in ("GET k", "MGET a k", "STRLEN k", "GETRANGE k 0 1"):
        response = gateway.ask(session, line)
        assert response.startswith(b"-CONFLICT k has 2 siblings; list them with KV.SIBLINGS"), line
    assert gateway.ask(session, "EXISTS k") == b":1\r\n"
    assert gateway.ask(session, "TYPE k") == b"+string\r\n"
    assert gateway.ask(session, "TTL k") == b":-1\r\n"
    siblings = gateway.ask(session, "KV.SIBLINGS k")
    assert b"red" in siblings
    assert b"blue" in siblings
    token = gateway.ask(session, "KV.CONTEXT k").split(b"\r\n")[2]
    assert gateway.ask(session, b"KV.RESOLVE k purple " + token) == b"+OK\r\n"
    assert gateway.batch.contexts == [token.decode()], "and nothing else was written"
    assert gateway.ask(session, "GET k") == b"$6\r\npurple\r\n"


def test_a_failure_says_whether_it_was_applied(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.failures = {
        b"a": UnavailableError("1 of R=2 replicas answered."),
        b"b": IndeterminateError("no answer\nin time."),
    }
    assert gateway.ask(session, "MGET x a") == b"-UNAVAILABLE 1 of R=2 replicas answered.\r\n"
    assert gateway.ask(session, "SET b 1") == b"-INDETERMINATE no answer in time.\r\n"
    assert gateway.ask(session, "MSET x 1 b 2") == b"-INDETERMINATE no answer in time.\r\n"
    assert gateway.ask(session, "MSET a 1 b 2") == b"-INDETERMINATE no answer in time.\r\n"
    partly = b"-INDETERMINATE only some of the keys were written: 1 of R=2 replicas answered.\r\n"
    assert gateway.ask(session, "MSET x 1 a 2") == partly
    assert gateway.ask(session, "DEL x a") == partly


def test_what_cannot_be_read_is_not_deleted(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.failures = {b"a": UnavailableError("1 of R=2 replicas answered.")}
    assert gateway.ask(session, "DEL a").startswith(b"-UNAVAILABLE ")
    assert gateway.batch.puts == 0


def test_an_operation_has_the_time_that_those_before_it_have_left(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 100.0
    monkeypatch.setattr(key_scheduler, "monotonic", lambda: now_s)
    gateway.store.scheduler.submit()
    session = gateway.session()
    for args in ((b"GET", b"k"), (b"SET", b"k", b"v"), (b"GET", b"k"), (b"GET", b"other")):
        gateway.say(session, *args)
    for passed_s in (1.0, 1.5):
        now_s += passed_s
        gateway.batch.settle()
        gateway.store.scheduler.submit()
    # The last operation was sent immediately. The third timed out in the queue and is not sent.
    assert gateway.batch.timeouts == [None, None, pytest.approx(OPERATION_TIMEOUT_S - 1.0)]
    gateway.settle_all()
    responses = gateway.answers(session).splitlines()
    assert (responses[:2], responses[3:]) == ([b"$-1", b"+OK"], [b"$-1"])
    assert responses[2].startswith(b"-UNAVAILABLE the request timed out in the queue")


def test_an_operation_that_finds_no_room_is_answered_in_time_too(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 100.0
    monkeypatch.setattr(key_scheduler, "monotonic", lambda: now_s)
    gateway.store.scheduler.submit()
    session = gateway.session()
    for number in range(IN_FLIGHT + 1):
        gateway.say(session, b"SET", b"k%d" % number, b"v")
    now_s += OPERATION_TIMEOUT_S
    gateway.store.scheduler.submit()
    assert len(gateway.batch.under_way) == IN_FLIGHT
    gateway.settle_all()
    assert gateway.answers(session).splitlines()[-1].startswith(b"-UNAVAILABLE ")


def test_a_transaction_that_is_refused_writes_nothing(gateway: MemoryGateway) -> None:
    session = gateway.session()
    for command in (("MULTI",), ("SET", "a", "1"), ("NONSENSE",), ("EXEC",), ("GET", "a")):
        gateway.say(session, *(word.encode() for word in command))
    gateway.settle_all()
    responses = gateway.answers(session).splitlines()
    assert responses[1].startswith(b"-ERR SET was not executed")
    assert responses[3].startswith(b"-ERR EXEC is not supported")
    assert responses[4:] == [b"$-1"]


def test_a_client_that_hears_of_the_refusal_of_its_transaction_goes_on_without_one(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    session = gateway.session()
    assert gateway.ask(session, "MULTI") == b""  # the rest of a pipeline may follow
    session.parser = RespParser()
    assert list(session.parser.read(b"*3\r\n$3\r\nSET\r\n")) == []
    monkeypatch.setattr("kvctl.gateway.session.MULTI_IDLE_S", 0.0)
    assert gateway.answers(session) == b""
    session.parser = RespParser()
    assert gateway.answers(session).startswith(b"-ERR MULTI is not supported: a leaderless store")
    assert gateway.ask(session, "SET a 1") == b"+OK\r\n"
    assert gateway.ask(session, "GET a") == b"$1\r\n1\r\n"
    assert gateway.ask(session, "EXEC").startswith(b"-ERR EXEC is not supported")


def test_a_transaction_that_waits_for_room_is_not_taken_for_a_lone_multi(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.gateway.session.monotonic", lambda: 1.0)
    monkeypatch.setattr("kvctl.gateway.dispatch.monotonic", lambda: 0.0)
    session = gateway.session()
    session.commands = iter([[b"PING"]])
    assert gateway.ask(session, "MULTI") == b""
    session.commands = None  # more commands may be waiting in the socket
    assert gateway.answers(session) == b""
    assert b"-ERR SET was not executed" in gateway.ask(session, "SET a 1")


def test_a_connection_that_ends_amid_a_transaction_has_all_its_answers(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.gateway.session.MULTI_IDLE_S", 0.0)
    session = gateway.session()
    assert list(session.parser.read(b"*3\r\n$3\r\nSET\r\n")) == []
    session.closing = True
    assert gateway.ask(session, "MULTI").startswith(b"-ERR MULTI is not supported")


def test_what_a_leaderless_store_cannot_promise_is_refused_with_the_reason(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.gateway.session.MULTI_IDLE_S", 0.0)
    session = gateway.session()
    assert UNSUPPORTED.keys().isdisjoint(COMMANDS)
    for name in UNSUPPORTED:
        response = gateway.ask(session, name.lower() + b" k 1")
        assert response.startswith(b"-ERR " + name + b" is not supported: "), name


@pytest.mark.parametrize(
    ("line", "answer"),
    [
        ("SET k v NX", b"-ERR SET NX is not supported: a leaderless store cannot"),
        ("SET k v EX 5", b"-ERR SET with a TTL is not supported: keys never expire"),
        ("set k", b"-ERR wrong number of arguments for 'set' command"),
        ("MSET a 1 b", b"-ERR wrong number of arguments"),
        ("NOSUCH", b"-ERR unknown command 'NOSUCH'"),
        ("HEXISTS h f", b"-ERR HEXISTS is not supported: values are plain strings"),
        ("UNLINK k", b":0"),
        ("PTTL k", b":-2"),
        ("SELECT 0", b"+OK"),
        ("SELECT 1", b"-ERR only database 0"),
        ("HELLO 4", b"-NOPROTO"),
        ("HELLO 3", b"%7"),
        ("CONFIG GET save", b"*2\r\n$4\r\nsave\r\n$0"),
        ("CONFIG SET save x", b"-ERR CONFIG supports only GET"),
        ("COMMAND COUNT", b":%d" % len(COMMANDS)),
        ("COMMAND INFO get nosuch", b"*2\r\n*10\r\n$3\r\nget\r\n:2\r\n"),
        ("CLIENT SETNAME me", b"+OK"),
        ("CLIENT GETNAME", b"$-1"),
        ("CLIENT SETINFO lib-name redis-py", b"+OK"),
        ("CLIENT LIST ID 2", b"$0"),
        ("CLIENT LIST TYPE replica", b"$0"),
        ("KV.QUORUM", b"*6\r\n$1\r\nn\r\n:3"),
        ("KV.QUORUM 1 3", b"+OK"),
        ("KV.QUORUM 1 4", b"-ERR KV.QUORUM requires R and W, each from 1 to 3"),
        ("AUTH secret", b"-ERR AUTH <password> called without any password configured for the "),
        ("AUTH default secret", b"+OK"),
        ("HELLO 3 AUTH default secret", b"%7"),
        ("PING", b"+PONG"),
        ("RESET", b"+RESET"),
        ("CLUSTER SLOTS", b"-ERR This instance has cluster support disabled"),
        ("INFO server", b"$"),
        ("SCAN 5000", b"-ERR invalid cursor"),
        ("SCAN 0 COUNT", b"-ERR syntax error"),
        pytest.param("SCAN " + "1" * 5000, b"-ERR invalid cursor", id="a long cursor"),
        pytest.param("KV.QUORUM 1 " + "1" * 5000, b"-ERR KV.QUORUM requires", id="a long W"),
    ],
)
def test_a_command_and_how_its_answer_begins(
    gateway: MemoryGateway, line: str, answer: bytes
) -> None:
    assert gateway.ask(gateway.session(), line).startswith(answer)


def test_an_answer_has_the_protocol_in_which_it_was_asked_for(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.say(session, b"GET", b"a")
    gateway.say(session, b"MGET", b"a")
    assert gateway.ask(session, "HELLO 3").startswith(b"$-1\r\n*1\r\n$-1\r\n%7")


def test_a_connection_is_described_as_clients_expect_it(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.ask(session, "CLIENT SETNAME me")
    for line in ("CLIENT INFO", "CLIENT LIST ID 1"):
        response = gateway.ask(session, line).decode().split("\r\n")[1]
        fields = dict(field.split("=") for field in response.split())
        assert (fields["id"], fields["name"], fields["resp"], fields["multi"]) == (
            *("1", "me", "2", "-1"),
        )
        # redis-py 6 parses these fields as integers and fails if any is missing.
        numbers = "id age idle db sub psub ssub multi qbuf qbuf-free obl argv-mem oll omem tot-mem"
        assert all(fields[name].lstrip("-").isdigit() for name in numbers.split())


def test_a_connection_that_is_reset_is_as_new() -> None:
    gateway = MemoryGateway(password=b"secret")
    session = gateway.session()
    for line in ("HELLO 3 AUTH default secret SETNAME me", "KV.QUORUM 1 1", "MULTI"):
        gateway.ask(session, line)
    assert gateway.ask(session, "RESET").splitlines()[1:] == [b"+RESET"]
    assert (session.protocol, session.name, session.r, session.w) == (2, b"", None, None)
    assert gateway.ask(session, "GET k").startswith(b"-NOAUTH ")


@pytest.mark.parametrize(
    ("ends", "part"),
    [
        ("0 -1", b"alphabet"),
        ("1 2", b"lp"),
        ("-3 -2", b"be"),
        ("5 99", b"bet"),
        ("0 -99", b"a"),  # as in Redis
        ("-2 -3", b""),
        ("9 9", b""),
    ],
)
def test_getrange_counts_from_both_ends(gateway: MemoryGateway, ends: str, part: bytes) -> None:
    session = gateway.session()
    gateway.ask(session, "SET k alphabet")
    assert gateway.ask(session, f"GETRANGE k {ends}") == encode(part, 2)


@example(set(range(150)), 1)
@given(st.sets(st.integers(0, 3000), max_size=200), st.integers(1, 50))
def test_a_scan_returns_every_key_once(numbers: set[int], count: int) -> None:
    gateway = MemoryGateway()
    session = gateway.session()
    expected = {b"user:%d" % number for number in numbers}
    gateway.batch.objects = {key: stored(b"v") for key in (*expected, b"other")}
    scanned: list[bytes] = []
    cursor = b"0"
    with patch.object(scan_commands, "_PAGE_KEYS_MIN", 1):  # smaller than some ranges
        while True:
            response = gateway.ask(session, b"SCAN %b MATCH user:* COUNT %d" % (cursor, count))
            before, (_, _, cursor, _, *rest) = int(cursor), response.split(b"\r\n")
            scanned += rest[1::2]
            if cursor == b"0":
                break
            assert int(cursor) > before
    assert sorted(scanned) == sorted(expected)
    assert gateway.ask(session, "DBSIZE") == b":%d\r\n" % (len(expected) + 1)
    assert gateway.ask(session, "KEYS user:*").count(b"user:") == len(expected)


@pytest.mark.parametrize(
    ("glob", "fitting", "other"),
    [
        (b"h?llo", b"hello", b"hllo"),
        (b"h[ae]llo", b"hallo", b"hillo"),
        (b"h[^e]llo", b"hallo", b"hello"),
        (rb"a\*c", b"a*c", b"abc"),
        (b"a*", b"a\nb", b"ba"),
        (b"a**c*", b"abcd", b"abd"),
        (b"*ab*b", b"aabb", b"aab"),
        (b"[!x]", b"x", b"y"),
        (rb"\^", b"^", b"\\^"),
        (rb"[\]x]", b"]", b"\\"),
        (rb"[\^x]", b"^", b"\\"),
        (b"[c-a]", b"b", b"d"),
        (b"[b-]", b"^", b"-"),  # the bracket is the end of the range
        (b"[^]", b"a", b"ab"),
        (b"[]a", b"", b"a"),  # an empty class matches nothing
        (b"[ab", b"b", b"c"),
        (b"a[", b"", b"a["),
        (b"?" * 2, "é".encode(), b"e"),
        (b"a\\", b"a\\", b"a"),
    ],
)
def test_a_pattern_means_what_it_means_in_redis(glob: bytes, fitting: bytes, other: bytes) -> None:
    assert Pattern(glob).filter([fitting, other]) == [fitting] * (fitting != b"")
    assert fitting.startswith(Pattern(glob).prefix) or not fitting


def test_a_stranger_learns_nothing_and_changes_nothing() -> None:
    gateway = MemoryGateway(password=b"secret")
    session = gateway.session()
    for line in ("GET k", "SET k v", "KEYS *", "INFO", "NOSUCH", "PING", "HELLO 3"):
        assert gateway.ask(session, line).startswith(b"-NOAUTH "), line
    for line in ("AUTH wrong", "AUTH other secret", "HELLO 3 AUTH default wrong"):
        assert gateway.ask(session, line).startswith(b"-WRONGPASS "), line
    assert gateway.batch.objects == {}
    assert gateway.ask(session, "AUTH secret") == b"+OK\r\n"
    assert gateway.ask(session, "SET k v") == b"+OK\r\n"
    other = gateway.session()
    assert gateway.ask(other, "HELLO 3 AUTH default secret SETNAME me").startswith(b"%7")


def test_a_connection_with_much_under_way_has_to_wait(gateway: MemoryGateway) -> None:
    session: RedisSession = gateway.session()
    for _ in range(PENDING_REPLIES_MAX):
        assert not session.is_full
        gateway.say(session, b"GET", b"k")
    assert session.is_full
