"""Tests of when and how fast failed bulk writes are repeated, against scripted node statuses."""

import math
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from kvctl.client.outcome import failure_error
from kvctl.transfer.writes import backpressure, bulk_delete, usable_nodes
from kvctl.transfer.writes.backpressure import (
    NOTICE_INTERVAL_S,
    WAIT_MAX_S,
    Backpressure,
    bulk_in_flight,
)
from kvctl.transfer.writes.bulk_delete import delete_scanned
from kvctl.transfer.writes.usable_nodes import SILENT_NODE_SKIP_S, STATUS_TIMEOUT_S
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import (
    FailureKind,
    IndeterminateError,
    InvalidRequestError,
    OverloadedError,
    UnavailableError,
)
from kvctl_node.protocol.client_messages import Failed, FailureCause
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot, QuorumSnapshot, StorageStats

REJECTED, UNKNOWN = OverloadedError("rejected"), IndeterminateError("unknown")
EXCESS = failure_error(
    Failed(1, FailureKind.OVERLOADED, "excess", cause=FailureCause.TOO_MANY_REQUESTS),
    "",
    writes=True,
)


class Nodes:
    """A client and a clock for five nodes, of which n1, n2 and n3 are every key's replicas."""

    usual_in_flight = 8

    def __init__(self):
        specs = (NodeSpec(f"n{n}", dc=dc) for n, dc in enumerate("ababa", 1))
        self.config = ClusterConfig(nodes=tuple(specs))
        self.now_s = 1000.0
        self.backlog_ends_s = {}
        self.down, self.cut_off, self.full, self.rebuilding = set(), set(), set(), set()
        self.with_hints = set()
        self.replicas, self.level = {}, "quorum"
        self.polled, self.notices, self.windows, self.requests = [], [], [], []
        self.answers = lambda key, options: True

    def monotonic(self):
        return self.now_s

    def sleep(self, seconds):
        self.now_s += seconds

    def status(self, name, *, timeout_s):
        assert timeout_s == STATUS_TIMEOUT_S
        self.polled.append(name)
        if name in self.down:
            raise UnavailableError("no response")
        ends_s = self.backlog_ends_s.get(name)
        has_backlog = ends_s is not None and self.now_s < ends_s
        has_ended = ends_s is not None and not has_backlog
        storage = StorageStats(
            frozen_memtables=has_backlog * self.config.storage.frozen_memtables_max,
            backlog_ended_ms_ago=round((self.now_s - ends_s) * 1000) if has_ended else None,
            background_error="disk full" if name in self.full else "",
        )
        peers = {
            peer: PeerSnapshot(reachable=not {name, peer} & self.cut_off)
            for peer in self.config.names
            if peer != name
        }
        return NodeSnapshot(
            accepts_writes=not (has_backlog or name in self.full),
            storage=storage,
            peers=peers,
            hints=int(name in self.with_hints),
            replicas=self.replicas,
            quorum=QuorumSnapshot(n=sum(self.replicas.values()) or 3),
            rebuilding="wiped" if name in self.rebuilding else "",
        )

    def describe(self):
        owners = {b"k": ("n1", "n2", "n3")}
        return SimpleNamespace(members=self.config.names, owners_of=owners.__getitem__)

    def is_linearizable(self, key):
        return key == "lock"

    def batch(self, in_flight=None, *, raise_errors):
        return nullcontext(SimpleNamespace(get=self._request, delete=self._request))

    def _request(self, key, **options):
        self.requests.append((key, options))
        error = None if self.answers(key, options) else OverloadedError(repr(key))
        result = SimpleNamespace(replied=self.config.names[: options.get("r") or 2])
        return SimpleNamespace(
            key=key, error=error, is_linearizable=self.is_linearizable(key), result=lambda: result
        )

    def add_backlog(self, duration_s, name="n1"):
        self.backlog_ends_s[name] = self.now_s + duration_s

    def backpressure(self, **options):
        return Backpressure(self, self.config, on_wait=self.notices.append, **options)

    def succeed(self, keys):
        self.windows.append(len(keys))
        return {}

    def repeats(self, waiting):
        """Return whether a rejected write is repeated."""
        return not waiting.repeat({"k": REJECTED}, self.succeed)

    def while_repeating(self, call, **options):
        """Return the result of `call(finder)`, made where a caller would write again."""
        waiting, results = self.backpressure(**options), []
        self.add_backlog(1)
        waiting.repeat(
            {"k": REJECTED}, lambda keys: results.append(call(waiting.attempt_finder())) or {}
        )
        return results[0]


@pytest.fixture
def nodes(monkeypatch):
    nodes = Nodes()
    monkeypatch.setattr(backpressure, "time", nodes)
    monkeypatch.setattr(usable_nodes, "time", nodes)
    monkeypatch.setattr(
        usable_nodes, "default_level", lambda _: ConsistencyLevel.parse(nodes.level)
    )
    monkeypatch.setattr(backpressure, "POLL_INTERVAL_S", 1)
    return nodes


def test_a_backlog_explains_only_the_writes_that_were_sent_before_it_ended(nodes):
    nodes.add_backlog(-0.5)
    waiting = nodes.backpressure()
    assert not nodes.repeats(waiting)
    waiting.look_back_to(nodes.now_s - 0.499)
    assert not nodes.repeats(waiting)
    waiting.look_back_to(nodes.now_s - 0.5)
    waiting.look_back_to(nodes.now_s)
    assert nodes.repeats(waiting)
    assert not nodes.repeats(waiting), "the repetition was sent after the backlog"


def test_a_backlog_counts_although_the_node_forgets_it_when_it_ends(nodes, monkeypatch):
    nodes.add_backlog(math.inf)
    monkeypatch.setattr(nodes, "sleep", lambda seconds: nodes.backlog_ends_s.clear())
    assert nodes.repeats(nodes.backpressure())


def test_only_errors_that_a_backlog_can_cause_are_repeated(nodes):
    nodes.add_backlog(1)
    invalid = InvalidRequestError("too large")
    failures = {"a": REJECTED, "b": UNKNOWN, "c": invalid, "d": UNKNOWN, "e": REJECTED}
    errors = nodes.backpressure().repeat(
        failures, lambda keys: {"a": invalid}, is_idempotent=lambda key: key == "b"
    )
    assert errors == {"a": invalid, "c": invalid, "d": UNKNOWN}


def test_only_writes_beyond_the_request_limit_are_repeated_without_a_backlog(nodes):
    outcomes = iter([{"a": EXCESS, "d": REJECTED}, {}])
    failures = {"a": EXCESS, "b": REJECTED, "c": UNKNOWN, "d": EXCESS}
    errors = nodes.backpressure().repeat(
        failures, lambda keys: nodes.succeed(keys) or next(outcomes)
    )
    assert errors == {"b": REJECTED, "c": UNKNOWN, "d": REJECTED}
    assert nodes.windows == [2, 1]


def test_a_write_beyond_the_request_limit_is_not_repeated_forever(nodes):
    failures, began_s = {"k": EXCESS}, nodes.now_s
    assert (
        nodes.backpressure().repeat(failures, nodes.succeed, should_stop=lambda: True) == failures
    )
    assert nodes.backpressure().repeat(failures, lambda keys: failures) == failures
    assert nodes.now_s == began_s + WAIT_MAX_S
    nodes.down = set(nodes.config.names)
    assert nodes.backpressure().repeat(failures, nodes.succeed) == failures


def test_a_failure_halves_the_window_and_a_full_window_widens_it(nodes):
    def write(keys):
        nodes.succeed(keys)
        if len(nodes.windows) not in (2, 3, 4, 5):
            return {}
        nodes.add_backlog(1)
        return {keys[0]: REJECTED}

    waiting = nodes.backpressure()
    nodes.add_backlog(1)
    assert waiting.repeat(dict.fromkeys(range(34), REJECTED), write) == {}
    assert nodes.windows == [8, 11, 5, 2, 1, 1, 2, 3, 4, 1]
    nodes.add_backlog(1)
    waiting.repeat(dict.fromkeys(range(7), REJECTED), nodes.succeed)
    assert nodes.windows[-2:] == [6, 1]


def test_a_request_to_stop_ends_the_repetitions_between_windows(nodes):
    nodes.add_backlog(1)
    failures = dict.fromkeys(range(10), REJECTED)
    errors = nodes.backpressure().repeat(failures, nodes.succeed, should_stop=lambda: nodes.windows)
    assert list(errors) == [8, 9]


def test_waiting_resumes_once_a_backlog_that_outlasted_the_wait_has_ended(nodes):
    waiting, began_s = nodes.backpressure(), nodes.now_s
    nodes.add_backlog(WAIT_MAX_S + 10)
    assert [nodes.repeats(waiting), nodes.repeats(waiting)] == [False, False]
    assert nodes.now_s == began_s + WAIT_MAX_S
    assert len(nodes.notices) == WAIT_MAX_S / NOTICE_INTERVAL_S
    assert "n1" in nodes.notices[0]
    nodes.sleep(10)
    assert nodes.repeats(waiting)


def test_a_silent_node_is_polled_only_now_and_then(nodes):
    nodes.down = {"n2"}
    nodes.add_backlog(2 * SILENT_NODE_SKIP_S)
    assert nodes.repeats(nodes.backpressure())
    assert nodes.polled.count("n2") == 3
    assert nodes.polled.count("n5") == nodes.polled.count("n1")


@pytest.mark.parametrize(
    ("w", "level", "needed"),
    [
        *((w, None, needed) for w, needed in {None: 2, 1: 1, 3: 3, "one": 1, "all": 3}.items()),
        (None, "quorum", 2),
        (None, "local", 3),
        (None, "each", 4),
        (1, "each", 1),
    ],
)
@pytest.mark.parametrize("fault", ["down", "cut_off", "full"])
def test_a_write_is_repeated_only_if_a_write_quorum_can_store_it(nodes, w, level, needed, fault):
    if level:
        nodes.replicas, nodes.level = {"a": 3, "b": 2}, level
    for usable in range(1, 5):
        setattr(nodes, fault, set(nodes.config.names[usable:]))
        nodes.add_backlog(1)
        assert nodes.repeats(nodes.backpressure(w=w)) == (usable >= needed)


def test_the_backlog_of_a_node_that_cannot_flush_is_not_awaited(nodes):
    nodes.full = {"n1"}
    nodes.add_backlog(1)
    assert not nodes.repeats(nodes.backpressure())


@pytest.mark.parametrize(
    ("fault", "names", "w", "quorums"),
    [
        ("down", [], 1, [3]),
        ("down", ["n2"], 1, [3, None, 2]),
        ("rebuilding", ["n2"], 1, [3, None, 2]),
        ("cut_off", ["n2"], 1, [3, None, 2, 1]),
        ("cut_off", ["n2"], 2, [3, None, 2]),
        ("down", ["n2", "n3"], 2, [3, None, 2, 1]),
    ],
)
def test_a_read_leaves_out_only_the_replicas_that_may_be_absent(nodes, fault, names, w, quorums):
    setattr(nodes, fault, set(names))
    nodes.answers = lambda key, options: key != "k"
    reads = nodes.while_repeating(lambda finder: finder.read_replicas(["a", "lock", "k"]), w=w)
    assert {key: read.key for key, read in reads.items()} == {"a": "a", "lock": "lock", "k": "k"}
    assert nodes.requests == [
        ("a", {"r": 3}),
        ("lock", {"r": None}),
        *(("k", {"r": r}) for r in quorums),
    ]


@pytest.mark.parametrize(
    ("receivers", "replied", "down", "expected"),
    [
        pytest.param("n1", "n1 n2", "n3", False, id="the coordinator replied"),
        pytest.param("n1", "n2 n3", "n1", True, id="the coordinator died"),
        pytest.param("n1", "n2 n3 n4", "n1", True, id="a fallback replied in its place"),
        pytest.param("n2 n3 n4", "n2 n3 n4", "n1 n5", False, id="a fallback coordinated"),
        pytest.param("n1 n2 n3 n4", "n1 n2 n3", "n4", False, id="forwarded to a primary"),
        pytest.param("n1 n2 n3 n4", "n2 n3 n4", "n1", True, id="forwarded to a dead primary"),
        pytest.param("n2 n3 n5", "n2 n3", "n1", False, id="forwarded while a primary was down"),
        pytest.param("n2 n3 n5", "n2 n3", "n1 n4", True, id="forwarded to a dead fallback"),
        pytest.param("n2 n3 n4", "n1 n2 n3", "n4", True, id="a primary replaced the fallback"),
    ],
)
def test_a_read_may_miss_a_write_unless_it_includes_the_coordinator(
    nodes, receivers, replied, down, expected
):
    nodes.down = set(down.split())
    nodes.add_backlog(1, "n2")
    result = SimpleNamespace(key=b"k", replied=replied.split())
    attempt = SimpleNamespace(receivers=set(receivers.split()), rejected_by=set(), was_read=True)
    missed = nodes.while_repeating(lambda finder: finder.may_have_missed(result, attempt))
    assert missed == expected


@pytest.mark.parametrize(
    ("with_hints", "down", "expected"),
    [("", "", False), ("n1", "", False), ("n4", "", True), ("", "n4", True)],
)
def test_a_write_that_bypassed_its_primaries_is_found_unless_a_fallback_may_hold_it_too(
    nodes, with_hints, down, expected
):
    nodes.with_hints, nodes.down = {with_hints}, {down}
    result = SimpleNamespace(key=b"k", replied={"n1", "n2", "n3"})
    attempt = SimpleNamespace(receivers={"n5"}, rejected_by=set(), was_read=True)
    assert nodes.while_repeating(lambda finder: finder.may_have_missed(result, attempt)) == expected


def test_a_write_that_no_primary_holds_may_be_on_a_fallback(nodes):
    nodes.add_backlog(1, "n2")
    primaries = {"n1", "n2", "n3"}
    result = SimpleNamespace(key=b"k", replied=primaries)
    attempt = SimpleNamespace(receivers={*primaries, "n4"}, rejected_by=primaries, was_read=False)
    assert nodes.while_repeating(lambda finder: finder.may_have_missed(result, attempt))


@pytest.mark.parametrize(
    ("w", "replies", "r"),
    [(1, 3, 3), (1, 2, 2), (1, 1, None), (2, 3, 2), (2, 2, 2), (3, 3, 1), (3, 2, None)],
)
def test_a_second_read_confirms_that_a_write_quorum_holds_a_result(nodes, w, replies, r):
    result = SimpleNamespace(replied=nodes.config.names[:replies])
    options = nodes.while_repeating(lambda finder: finder.confirming_read(result), w=w)
    assert options == (r and {"r": r, "repair": "blocking"})


@pytest.mark.parametrize(
    ("level", "replicas", "quorum"),
    [
        ("local", {"a": 3, "b": 1}, {"level": "local"}),
        ("local", {"a": 3, "b": 2}, {"r": 1}),
        ("each", {"a": 3, "b": 3}, {"r": 2}),
    ],
)
def test_a_confirming_read_covers_the_majorities_of_a_level(nodes, level, replicas, quorum):
    nodes.level, nodes.replicas = level, replicas
    result = SimpleNamespace(replied=nodes.config.names)
    options = nodes.while_repeating(lambda finder: finder.confirming_read(result))
    assert options == {**quorum, "repair": "blocking"}


def scanned(key, revision=0):
    return SimpleNamespace(key=key, revision=revision, context=f"seen {key}")


def test_a_bulk_delete_tries_every_key_and_raises_the_first_error(nodes, monkeypatch):
    monkeypatch.setattr(bulk_delete, "BATCH_KEYS", 2)
    nodes.answers = lambda key, options: key not in "bc"
    with pytest.raises(OverloadedError, match="'b'"):
        delete_scanned(nodes, [*map(scanned, "abcd"), scanned("lock", revision=1)], w=3)
    assert nodes.requests == [
        *((key, {"w": 3, "context": f"seen {key}"}) for key in "abcd"),
        ("lock", {"w": 3, "context": None}),
    ]


@pytest.mark.parametrize(
    ("node_limit", "expected"), [(65_536, 1024), (4096, 1024), (2048, 512), (256, 256)]
)
def test_a_bulk_operation_is_not_deepened_beyond_what_the_nodes_admit(node_limit, expected):
    client = SimpleNamespace(usual_in_flight=256)
    config = ClusterConfig(nodes=(), limits=LimitsConfig(requests_in_flight_max=node_limit))
    assert bulk_in_flight(client, Backpressure(client, config, w=2)) == expected
