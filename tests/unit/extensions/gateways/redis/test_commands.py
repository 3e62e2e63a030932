"""Tests that gateway commands respond as Redis does, or explain why they are unsupported."""

from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.extensions.gateways.redis import command_context, scan_commands
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, UNSUPPORTED
from kvctl.extensions.gateways.redis.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.extensions.gateways.redis.resp_encoder import encode
from kvctl.extensions.gateways.redis.scan_commands import Pattern
from kvctl.extensions.gateways.redis.session import PENDING_REPLIES_MAX, RedisSession
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.cli.fake_client import stored_object
from tests.unit.extensions.gateways.redis.memory_batch import IN_FLIGHT, MemoryGateway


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


def redis_response(data: dict[bytes, bytes], command: tuple[bytes, ...]) -> bytes:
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
def test_concurrent_sessions_get_the_same_responses_as_from_redis(
    steps: list[tuple[int, tuple[bytes, ...]] | int],
) -> None:
    """Three connections run concurrently. An integer step completes one in-flight request."""
    gateway = MemoryGateway()
    sessions = [gateway.session() for _ in range(3)]
    expected, received = [b"", b"", b""], [b"", b"", b""]
    data: dict[bytes, bytes] = {}
    for step in steps:
        if isinstance(step, int):
            if gateway.batch.in_flight:
                gateway.batch.complete(step)
                gateway.store.scheduler.submit()
            received = [
                a + gateway.read_responses(b) for a, b in zip(received, sessions, strict=True)
            ]
        else:
            number, command = step
            gateway.send(sessions[number], *command)
            expected[number] += redis_response(data, command)
    gateway.complete_all()
    received = [a + gateway.read_responses(b) for a, b in zip(received, sessions, strict=True)]
    assert received == expected


def test_queued_operations_on_one_key_share_a_request(gateway: MemoryGateway) -> None:
    session = gateway.session()
    for number in range(100):
        gateway.send(session, b"SET", b"hot", b"%d" % number)
    for _ in range(100):
        gateway.send(session, b"GET", b"hot")
    gateway.complete_all()
    assert gateway.read_responses(session) == b"+OK\r\n" * 100 + b"$2\r\n99\r\n" * 100
    assert (gateway.batch.puts, gateway.batch.gets) == (2, 1)


def test_siblings_are_reported_as_a_conflict_until_resolved(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.objects[b"k"] = stored_object(b"red", b"blue")
    for line in ("GET k", "MGET a k", "STRLEN k", "GETRANGE k 0 1"):
        response = gateway.execute(session, line)
        assert response.startswith(b"-CONFLICT k has 2 siblings; list them with KV.SIBLINGS"), line
    assert gateway.execute(session, "EXISTS k") == b":1\r\n"
    assert gateway.execute(session, "TYPE k") == b"+string\r\n"
    assert gateway.execute(session, "TTL k") == b":-1\r\n"
    siblings = gateway.execute(session, "KV.SIBLINGS k")
    assert b"red" in siblings
    assert b"blue" in siblings
    token = gateway.execute(session, "KV.CONTEXT k").split(b"\r\n")[2]
    assert gateway.execute(session, b"KV.RESOLVE k purple " + token) == b"+OK\r\n"
    assert gateway.batch.contexts == [token.decode()], "and nothing else was written"
    assert gateway.execute(session, "GET k") == b"$6\r\npurple\r\n"


def test_error_prefix_distinguishes_unavailable_from_indeterminate(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.failures = {
        b"a": UnavailableError("1 of R=2 replicas answered."),
        b"b": IndeterminateError("no answer\nin time."),
    }
    assert gateway.execute(session, "MGET x a") == b"-UNAVAILABLE 1 of R=2 replicas answered.\r\n"
    assert gateway.execute(session, "SET b 1") == b"-INDETERMINATE no answer in time.\r\n"
    assert gateway.execute(session, "MSET x 1 b 2") == b"-INDETERMINATE no answer in time.\r\n"
    assert gateway.execute(session, "MSET a 1 b 2") == b"-INDETERMINATE no answer in time.\r\n"
    partly = b"-INDETERMINATE only some of the keys were written: 1 of R=2 replicas answered.\r\n"
    assert gateway.execute(session, "MSET x 1 a 2") == partly
    assert gateway.execute(session, "DEL x a") == partly


KEY_COMMANDS = """
    GET K, STRLEN K, TTL K, MGET K, EXISTS K, SET K 1, MSET K 1, SETEX K 9 1, DEL K, EXPIRE K 9,
    INCR K, SADD set x, SCARD set, SETNX lin 1, APPEND lin 1, WATCH lin, MULTI; INCR lin; EXEC,
    KV.SIBLINGS K, KV.CONTEXT K, KV.RESOLVE K 1
"""


@pytest.mark.parametrize("key", ["lin", "plain"])
def test_key_commands_use_the_connections_quorums_and_report_failures(key: str) -> None:
    for command in KEY_COMMANDS.replace(" K,", f" {key},").replace(" K ", f" {key} ").split(","):
        gateway = MemoryGateway()
        gateway.batch.objects[b"plain"] = stored_object(b"1")
        gateway.pipeline(f"KV.QUORUM 2 3; SET lin 1; {command}")
        assert gateway.batch.quorums <= {(2, None), (None, 3)}, command
        gateway.batch.failures = dict.fromkeys([b"lin", b"plain", b"set"], UnavailableError("down"))
        assert gateway.pipeline(command).endswith("-UNAVAILABLE down"), command


def test_a_scan_waits_for_room_in_the_batch(gateway: MemoryGateway) -> None:
    gateway.send(gateway.session(), b"MGET", *KEYS)
    assert gateway.pipeline("DBSIZE") == ":0"


def test_del_writes_nothing_if_its_read_fails(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.batch.failures = {b"a": UnavailableError("1 of R=2 replicas answered.")}
    assert gateway.execute(session, "DEL a").startswith(b"-UNAVAILABLE ")
    assert gateway.batch.puts == 0


def test_time_in_the_queue_counts_toward_the_timeout(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 100.0
    monkeypatch.setattr(command_context, "monotonic", lambda: now_s)
    gateway.store.scheduler.submit()
    session = gateway.session()
    for args in ((b"GET", b"k"), (b"SET", b"k", b"v"), (b"GET", b"k"), (b"GET", b"other")):
        gateway.send(session, *args)
    for passed_s in (1.0, 1.5):
        now_s += passed_s
        gateway.batch.complete()
        gateway.store.scheduler.submit()
    # The last operation was sent immediately. The third timed out in the queue and is not sent.
    assert gateway.batch.timeouts == [None, None, pytest.approx(OPERATION_TIMEOUT_S - 1.0)]
    gateway.complete_all()
    responses = gateway.read_responses(session).splitlines()
    assert (responses[:2], responses[3:]) == ([b"$-1", b"+OK"], [b"$-1"])
    assert responses[2].startswith(b"-UNAVAILABLE the request timed out in the queue")


def test_operation_blocked_by_the_in_flight_limit_times_out(
    gateway: MemoryGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 100.0
    monkeypatch.setattr(command_context, "monotonic", lambda: now_s)
    gateway.store.scheduler.submit()
    session = gateway.session()
    for number in range(IN_FLIGHT + 1):
        gateway.send(session, b"SET", b"k%d" % number, b"v")
    now_s += OPERATION_TIMEOUT_S
    gateway.store.scheduler.submit()
    assert len(gateway.batch.in_flight) == IN_FLIGHT
    gateway.complete_all()
    assert gateway.read_responses(session).splitlines()[-1].startswith(b"-UNAVAILABLE ")


@pytest.mark.parametrize("is_pipelined", [True, False])
@pytest.mark.parametrize(
    ("end", "response"), [(b"EXEC", b"-EXECABORT "), (b"discard", b"+OK"), (b"RESET", b"+RESET")]
)
def test_rejected_transaction_writes_nothing(
    gateway: MemoryGateway, end: bytes, response: bytes, is_pipelined: bool
) -> None:
    session, output = gateway.session(), b""
    for line in (b"multi", b"SET a 1", b"NONSENSE", b"MULTI", b"DEL b", end, b"GET a"):
        gateway.send(session, *line.split())
        if not is_pipelined:
            gateway.complete_all()
            output += (reply := gateway.read_responses(session))
            assert reply, line
    gateway.complete_all()
    begun, *rejected, ended, value = (output + gateway.read_responses(session)).splitlines()
    assert (begun, value, gateway.batch.puts) == (b"+OK", b"$-1", 0)
    assert [line[:4] for line in rejected] == [b"-ERR"] * 4
    assert b"not executed because MULTI is not supported" in rejected[0]
    assert ended.startswith(response)


def test_transaction_does_not_affect_other_connections(gateway: MemoryGateway) -> None:
    gateway.execute(gateway.session(), "MULTI")
    assert gateway.execute(gateway.session(), "SET a 1") == b"+OK\r\n"


def test_unsupported_commands_are_rejected_with_a_reason(gateway: MemoryGateway) -> None:
    session = gateway.session()
    assert UNSUPPORTED.keys().isdisjoint(COMMANDS)
    for name in UNSUPPORTED:
        response = gateway.execute(session, name.lower() + b" k 1")
        assert response.startswith(b"-ERR " + name + b" is not supported: "), name


@pytest.mark.parametrize(
    ("line", "answer"),
    [
        ("set k", b"-ERR wrong number of arguments for 'set' command"),
        ("MSET a 1 b", b"-ERR wrong number of arguments"),
        ("NOSUCH", b"-ERR unknown command 'NOSUCH'"),
        ("HEXISTS h f", b"-ERR HEXISTS is not supported: the only data types are"),
        ("UNLINK k", b":0"),
        ("PTTL k", b":-2"),
        ("SELECT 0", b"+OK"),
        ("SELECT 1", b"-ERR DB index is out of range"),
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
        ("KV.QUORUM 1 3", b"+OK"),
        ("KV.QUORUM 1 4", b"-ERR KV.QUORUM requires R and W, each from 1 to 3"),
        ("AUTH secret", b"-ERR AUTH <password> called without any password configured for the "),
        ("AUTH default secret", b"+OK"),
        ("HELLO 3 AUTH default secret", b"%7"),
        ("PING", b"+PONG"),
        ("PING a b", b"-ERR wrong number of arguments for 'ping' command"),
        ("GETRANGE k 0_1 3", b"-ERR value is not an integer"),
        ("SELECT x", b"-ERR value is not an integer"),
        ("SCAN 0 COUNT x COUNT 1", b"-ERR value is not an integer"),
        ("SCAN 0 COUNT 0", b"-ERR syntax error"),
        ("CLIENT ID x", b"-ERR wrong number of arguments for 'client|id' command"),
        ("CLIENT NO-EVICT x", b"-ERR syntax error"),
        ("CLIENT LIST ID x", b"-ERR Invalid client ID"),
        ("CLIENT LIST TYPE x", b"-ERR Unknown client type 'x'"),
        ("COMMAND COUNT x", b"-ERR wrong number of arguments for 'command|count' command"),
        ("RESET", b"+RESET"),
        ("PING hi", b"$2\r\nhi"),
        ("HELLO", b"*14"),
        ("AUTH a b c", b"-ERR "),
        ("CLIENT ID", b":1"),
        ("CLIENT NO-TOUCH on", b"+OK"),
        ("CLIENT LIST x", b"-ERR "),
        ("COMMAND DOCS", b"*0"),
        ("COMMAND GETKEYS GET k", b"-ERR "),
        ("COMMAND LIST", b"*%d\r\n" % len(COMMANDS)),
        ("COMMAND LIST FILTERBY MODULE json", b"*0"),
        ("BITCOUNT k 0 1 BIT x", b"-ERR "),
        ("EXPIRE k 1 NX GT", b"-ERR "),
        ("KV.RESOLVE k v token more", b"-ERR syntax error"),
        ("CLUSTER SLOTS", b"-ERR This instance has cluster support disabled"),
        ("INFO server", b"$"),
        ("SCAN 5000", b"-ERR invalid cursor"),
        ("SCAN 0 COUNT", b"-ERR syntax error"),
        pytest.param("SCAN " + "1" * 5000, b"-ERR invalid cursor", id="a long cursor"),
        pytest.param("KV.QUORUM 1 " + "1" * 5000, b"-ERR KV.QUORUM requires", id="a long W"),
    ],
)
def test_command_response_prefix(gateway: MemoryGateway, line: str, answer: bytes) -> None:
    assert gateway.execute(gateway.session(), line).startswith(answer)


@pytest.mark.parametrize("failure", ["SELECT 1", "SELECT x", "MULTI;SELECT 1;EXEC"])
@pytest.mark.parametrize("remedy", ["SELECT 0", "RESET"])
def test_a_failed_select_blocks_data_commands(
    gateway: MemoryGateway, failure: str, remedy: str
) -> None:
    session = gateway.session()
    gateway.execute(session, "SET k v")
    for line in failure.split(";"):
        gateway.execute(session, line)
    for line in ("FLUSHDB", "GET k", "SET k w", "KEYS *", "DBSIZE"):
        assert b"SELECT 0" in gateway.execute(session, line)
    replies = [gateway.execute(session, line) for line in ("PING", "MULTI", "DEL k", "EXEC")]
    assert [reply.split()[0] for reply in replies] == [b"+PONG", b"+OK", b"-ERR", b"-EXECABORT"]
    assert gateway.execute(gateway.session(), "GET k") == b"$1\r\nv\r\n"
    gateway.execute(session, remedy)
    assert gateway.execute(session, "GET k") == b"$1\r\nv\r\n"


def test_response_uses_the_protocol_version_of_its_request(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.send(session, b"GET", b"a")
    gateway.send(session, b"MGET", b"a")
    assert gateway.execute(session, "HELLO 3").startswith(b"$-1\r\n*1\r\n$-1\r\n%7")


def test_client_info_has_the_fields_that_clients_expect(gateway: MemoryGateway) -> None:
    session = gateway.session()
    gateway.execute(session, "CLIENT SETNAME me")
    gateway.execute(session, "CLIENT SETINFO lib-name jedis")
    assert gateway.execute(session, b"CLIENT SETINFO \xff x").startswith(b"-ERR Unrecognized")
    for line in ("CLIENT INFO", "CLIENT LIST ID 1"):
        response = gateway.execute(session, line).decode().split("\r\n")[1]
        fields = dict(field.split("=") for field in response.split())
        assert (fields["id"], fields["name"], fields["resp"], fields["multi"]) == (
            *("1", "me", "2", "-1"),
        )
        assert (fields["db"], fields["lib-name"]) == ("0", "jedis")
        # redis-py 6 parses these fields as integers and fails if any is missing.
        numbers = "id age idle db sub psub ssub multi qbuf qbuf-free obl argv-mem oll omem tot-mem"
        assert all(fields[name].lstrip("-").isdigit() for name in numbers.split())


def test_reset_restores_the_initial_connection_state() -> None:
    gateway = MemoryGateway(password=b"secret")
    session = gateway.session()
    for line in ("HELLO 3 AUTH default secret SETNAME me", "KV.QUORUM 1 1", "MULTI"):
        gateway.execute(session, line)
    assert gateway.execute(session, "RESET") == b"+RESET\r\n"
    assert (session.protocol, session.name, session.r, session.w) == (2, b"", None, None)
    assert gateway.execute(session, "GET k").startswith(b"-NOAUTH ")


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
    gateway.execute(session, "SET k alphabet")
    assert gateway.execute(session, f"GETRANGE k {ends}") == encode(part, 2)


@example(set(range(150)), 1)
@given(st.sets(st.integers(0, 3000), max_size=200), st.integers(1, 50))
def test_a_scan_returns_every_key_once(numbers: set[int], count: int) -> None:
    gateway = MemoryGateway()
    session = gateway.session()
    expected = {b"user:%d" % number for number in numbers}
    gateway.batch.objects = {key: stored_object(b"v") for key in (*expected, b"other")}
    scanned: list[bytes] = []
    cursor = b"0"
    with patch.object(scan_commands, "_PAGE_KEYS_MIN", 1):  # smaller than some ranges
        while True:
            response = gateway.execute(session, b"SCAN %b MATCH user:* COUNT %d" % (cursor, count))
            before, (_, _, cursor, _, *rest) = int(cursor), response.split(b"\r\n")
            scanned += rest[1::2]
            if cursor == b"0":
                break
            assert int(cursor) > before
    assert sorted(scanned) == sorted(expected)
    assert gateway.execute(session, "DBSIZE") == b":%d\r\n" % (len(expected) + 1)
    assert gateway.execute(session, "KEYS user:*").count(b"user:") == len(expected)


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
def test_glob_patterns_match_as_in_redis(glob: bytes, fitting: bytes, other: bytes) -> None:
    assert Pattern(glob).filter([fitting, other]) == [fitting] * (fitting != b"")
    assert fitting.startswith(Pattern(glob).prefix) or not fitting


def test_unauthenticated_client_can_neither_read_nor_write() -> None:
    gateway = MemoryGateway(password=b"secret")
    session = gateway.session()
    for line in ("GET k", "SET k v", "KEYS *", "INFO", "NOSUCH", "PING", "HELLO 3"):
        assert gateway.execute(session, line).startswith(b"-NOAUTH "), line
    for line in ("AUTH wrong", "AUTH other secret", "HELLO 3 AUTH default wrong"):
        assert gateway.execute(session, line).startswith(b"-WRONGPASS "), line
    assert gateway.batch.objects == {}
    assert gateway.execute(session, "AUTH secret") == b"+OK\r\n"
    assert gateway.execute(session, "SET k v") == b"+OK\r\n"
    other = gateway.session()
    assert gateway.execute(other, "HELLO 3 AUTH default secret SETNAME me").startswith(b"%7")


def test_too_many_pending_replies_apply_backpressure(gateway: MemoryGateway) -> None:
    session: RedisSession = gateway.session()
    for _ in range(PENDING_REPLIES_MAX):
        assert not session.is_full
        gateway.send(session, b"GET", b"k")
    assert session.is_full


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        ("SET k abc; SUBSTR k 1 -1; TOUCH k k x", "+OK $2 bc :2"),
        ("COMMAND LIST FILTERBY PATTERN getr*", "*1 $8 getrange"),
        ("KV.QUORUM 1 0; KV.QUORUM", "+OK *6 $1 n :3 $1 r :1 $1 w :2"),
        ("HELLO 3 AUTH default", "-ERR Syntax error in HELLO option 'AUTH'"),
        ("COMMAND LIST x", "-ERR syntax error"),
        ("CONFIG GET", "-ERR wrong number of arguments for 'config|get' command"),
        ("HELLO x", "-ERR Protocol version is not an integer or out of range"),
        ("HELLO 2 SETNAME a X; CLIENT GETNAME", "-ERR Syntax error in HELLO option 'X' $-1"),
        ("CLIENT SETINFO id 7", "-ERR Unrecognized option 'id'"),
        (
            "CLIENT SETNAME é",
            "-ERR Client names cannot contain spaces, newlines or special characters.",
        ),
    ],
)
def test_replies_and_argument_errors_match_redis(commands: str, replies: str) -> None:
    assert MemoryGateway().pipeline(commands) == replies


def test_randomkey_finds_the_only_key_from_any_starting_point() -> None:
    gateway = MemoryGateway()
    assert gateway.pipeline("RANDOMKEY") == "$-1"
    gateway.pipeline("SET k v")
    assert {gateway.pipeline("RANDOMKEY") for _ in range(50)} == {"$1 k"}


def test_commands_and_clients_can_be_listed(gateway: MemoryGateway) -> None:
    reads, writes = (
        set(gateway.pipeline(f"COMMAND LIST FILTERBY ACLCAT {category}").split())
        for category in ("read", "write")
    )
    assert "get" in reads - writes
    assert "set" in writes - reads
    clients = gateway.pipeline("CLIENT LIST").split()
    assert [field for field in clients if field.startswith("id=")] == ["id=1", "id=2", "id=3"]


@pytest.mark.parametrize(
    ("command", "allow_stale"),
    [
        *((command, None) for command in ("GET k", "MGET k", "KV.SIBLINGS k")),
        *((command, False) for command in ("DEL k", "EXPIRE k 60", "KV.CONTEXT k", "INCR k")),
    ],
)
def test_only_a_read_that_nothing_acts_on_may_be_stale(
    gateway: MemoryGateway, command: str, allow_stale: bool | None
) -> None:
    gateway.pipeline("SET k v")
    gateway.batch.quorums.clear()
    session = gateway.session()
    session.r = 3
    gateway.execute(session, command)
    assert gateway.batch.stale_choices == {allow_stale}
    assert (3, None) in gateway.batch.quorums
