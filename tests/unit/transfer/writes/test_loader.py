"""Tests of how a load counts, reports and gives up, against a batch with scripted outcomes."""

from contextlib import suppress
from types import SimpleNamespace

import pytest

from kvctl.client.batch_failures import BatchFailures
from kvctl.client.batch_protocols import WriteBatch
from kvctl.errors import ClusterUnreachableError
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord, RefusedRecordError
from kvctl.transfer.writes import loader as loader_module
from kvctl.transfer.writes import record_queue
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl.transfer.writes.outage import FAILURE_MARGIN, OutageDetector
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

UNKNOWN = IndeterminateError("unknown", hint="read it")
REJECTED = UnavailableError("rejected", hint="retry")
UNREACHABLE = ClusterUnreachableError("no node responds.", hint="start one")
FAR_FUTURE_MS = 4_000_000_000_000


class ScriptedStore(WriteBatch):
    """A client and its batch. Writes complete at the next `wait`, or at once without `defers`."""

    def __init__(self, errors=(), *, defers=False):
        self.errors = dict(errors)
        """The error of each value. An `InvalidRequestError` is raised at submission."""
        self.sent, self._queued, self._defers = [], [], defers

    def batch(self, in_flight, *, ordered, raise_errors):
        assert ordered and in_flight
        self._failures = BatchFailures(raise_errors=raise_errors)
        return self

    def put(self, key, value, *, on_done, **options):
        error = self.errors.get(value)
        if isinstance(error, InvalidRequestError):
            raise error
        self.sent.append((key, value, {name: given for name, given in options.items() if given}))
        self._queued.append(lambda: on_done(SimpleNamespace(key=key, error=error)))
        if not self._defers:
            self.wait()

    def delete(self, key, **options):
        self.put(key, None, **options)

    def wait(self):
        while self._queued:
            self._queued.pop(0)()


class Load:
    """A loader that records its failures."""

    def __init__(self, in_flight=2, **options):
        self.failures = []
        self.tally = LoadTally(lambda *failure: self.failures.append(failure))
        self.loader = Loader(self.tally, in_flight=in_flight, **options)

    def run(self, store, records, on_entry=lambda size: None):
        entries = (InputEntry(line, 10 * line, record) for line, record in enumerate(records, 1))
        self.loader.load(store, entries, on_entry)
        return self.counts()

    def counts(self):
        return {name: count for name, count in self.tally.counts().items() if count}


def values(*contents):
    return [LoadedRecord(f"k{number}", (value,)) for number, value in enumerate(contents, 1)]


def never_repeats():
    return SimpleNamespace(
        pace=lambda batch: None, repeat=lambda failures, write, should_stop: dict(failures)
    )


def test_each_outcome_is_counted_and_summarized(monkeypatch):
    clock = SimpleNamespace(monotonic=iter([5.0, 7.0]).__next__)
    monkeypatch.setattr(loader_module, "time", clock)
    load, sizes = Load(), []
    refused, unparsed = RefusedRecordError("bad", "refused"), InvalidRequestError("unparsed")
    records = [
        *values(b"v", b"unknown", b"rejected", b"v"),
        *values(b"again"),
        *[LoadedRecord("old", (b"v",), (1,))] * 2,
        refused,
        unparsed,
    ]
    store = ScriptedStore({b"unknown": UNKNOWN, b"rejected": REJECTED})
    counts = load.run(store, records, sizes.append)
    assert counts == {"loaded": 3, "refused": 3, "indeterminate": 1, "expired": 2}
    assert (sizes, load.tally.seconds) == (list(range(10, 100, 10)), 2.0)
    assert load.failures == [
        (2, "k2", UNKNOWN),
        (3, "k3", REJECTED),
        (8, "bad", refused),
        (9, "", unparsed),
    ]
    assert load.tally.failures.problems.lines()[2:] == [
        "line 8: refused (at key 'bad')",
        "line 9: unparsed",
    ]
    assert list(load.tally.failures.hints) == ["read it", "retry"]
    assert load.tally.summary() == (
        "3 records loaded in 2s, 1 replaced an earlier record with the same key, "
        "2 expired (skipped), 3 rejected, 1 may or may not have been stored (load them again)"
    )


def test_the_summary_of_a_converted_counter():
    tally = LoadTally()
    tally.count_loaded("lock", is_converted=True)
    assert tally.summary() == (
        "1 record loaded in 1ms, 1 counter converted to the integer value of a linearizable key"
    )


def test_failures_that_differ_only_in_details_have_one_cause():
    reported = []
    tally = LoadTally(lambda line, key, error: reported.append(line))
    errors = [UnavailableError(f"'{key}' has {len(key)} bytes", hint=key) for key in ("a", "bb")]
    for line, error in enumerate([*errors, UNKNOWN, UNKNOWN, UNREACHABLE], 1):
        tally.count_failed(line, "", error)
    assert tally.failures.problems.lines() == [
        "2 lines (1, 2): 'a' has 1 bytes",
        "2 lines (3, 4): unknown",
    ]
    assert (reported, list(tally.failures.hints)) == ([1, 2, 3], ["a", "read it"])
    assert (tally.rejected, tally.indeterminate) == (3, 2)


def test_only_the_first_version_of_a_record_replaces_the_stored_value():
    store = ScriptedStore()
    records = [
        LoadedRecord("a", (b"1", None, b"3"), (None, None, FAR_FUTURE_MS)),
        LoadedRecord("b", (None,)),
    ]
    assert Load(w=3).run(store, records) == {"loaded": 2}
    sibling = {"w": 3, "blind": True, "joins": True}
    assert store.sent == [
        ("a", b"1", {"w": 3}),
        ("a", None, sibling),
        ("a", b"3", {**sibling, "expires_ms": FAR_FUTURE_MS}),
        ("b", None, {"w": 3}),
    ]


@pytest.mark.parametrize("defers", [False, True])
@pytest.mark.parametrize("error", [REJECTED, InvalidRequestError("invalid", hint="retry")])
@pytest.mark.parametrize(("failing", "outcome"), [(b"1", "refused"), (b"2", "indeterminate")])
def test_a_record_is_indeterminate_if_only_some_siblings_are_stored(
    error, failing, outcome, defers
):
    load, store = Load(), ScriptedStore({failing: error}, defers=defers)
    assert load.run(store, [LoadedRecord("k", (b"1", b"2", b"3"))]) == {outcome: 1}
    [(line, key, reported)] = load.failures
    assert (line, key) == (1, "k")
    assert reported.message.endswith(error.message) and reported.hint.endswith("retry")
    assert defers or b"3" not in [value for _, value, _ in store.sent]


def test_a_counter_is_rejected_by_a_store_of_plain_values():
    load, store = Load(), ScriptedStore()
    assert load.run(store, [LoadedRecord("k", (b"1",), (), (ValueType.COUNTER,))]) == {"refused": 1}
    [(line, key, error)] = load.failures
    assert (line, key, store.sent) == (1, "k", []) and "counter" in error.message


@pytest.mark.parametrize("backpressure", [None, never_repeats()])
@pytest.mark.parametrize("between", [b"v", b"rejected"])
def test_a_load_gives_up_only_after_many_consecutive_unknown_outcomes(between, backpressure):
    tolerated = [b"unknown"] * (2 + FAILURE_MARGIN)
    load = Load(backpressure=backpressure)
    store = ScriptedStore({b"unknown": UNKNOWN, b"rejected": REJECTED})
    with pytest.raises(IndeterminateError, match="stopped acknowledging writes; 25 records") as end:
        load.run(store, values(*tolerated, between, *tolerated, b"unknown", b"unread"))
    assert end.value.hint.endswith(f"; {OutageDetector.hint}")
    assert len(store.sent) == 26


@pytest.mark.parametrize(
    ("first", "kind", "message"),
    [
        (b"v", ClusterUnreachableError, "no node responds."),
        (b"unknown", IndeterminateError, "no node responds; 1 record may or may not have been"),
    ],
)
def test_an_unreachable_store_ends_the_load(first, kind, message):
    load, store = Load(), ScriptedStore({b"unknown": UNKNOWN, b"lost": UNREACHABLE})
    with pytest.raises(kind, match=message) as end:
        load.run(store, [*values(first), LoadedRecord("k", (b"v", b"lost")), *values(b"unread")])
    assert end.value.hint.endswith("start one")
    assert (load.tally.rejected, len(store.sent)) == (1, 3)


def test_a_stalled_store_is_left_without_waiting_for_the_queued_writes():
    class Impatient(OutageDetector):
        def is_stalled(self, failed):
            return failed.key == "k2"

    load = Load(outage=Impatient(100))
    with pytest.raises(IndeterminateError, match="3 records"):
        load.run(ScriptedStore({b"x": UNKNOWN}, defers=True), values(b"x", b"x", b"v"))
    assert load.counts() == {"indeterminate": 3}


def test_unreadable_input_is_reported_after_the_writes_in_flight():
    def records():
        yield from values(b"v")
        raise InvalidRequestError("truncated")

    load = Load()
    with pytest.raises(InvalidRequestError, match="truncated"):
        load.run(ScriptedStore(defers=True), records())
    assert load.counts() == {"loaded": 1}


@pytest.mark.parametrize(("in_flight", "bytes_max"), [(3, 100), (100, 4)])
def test_only_a_bounded_amount_of_records_waits_for_its_key(in_flight, bytes_max, monkeypatch):
    monkeypatch.setattr(record_queue, "BYTES_MAX", bytes_max)
    load, store = Load(in_flight, backpressure=never_repeats()), ScriptedStore(defers=True)
    contents, sent = [b"v%d" % number for number in range(8)], []
    records = [LoadedRecord("k", (value,)) for value in contents]
    assert load.run(store, records, lambda size: sent.append(len(store.sent))) == {"loaded": 8}
    assert sent == [1, 1, 1, 4, 5, 5, 5, 8]
    assert [value for _, value, _ in store.sent] == contents


@pytest.mark.parametrize(
    ("first", "counts"),
    [(b"v", {"loaded": 3}), (b"unknown", {"indeterminate": 1, "refused": 2})],
)
def test_an_interrupted_load_sends_the_waiting_records_unless_writes_time_out(first, counts):
    load = Load(10, backpressure=never_repeats())
    store = ScriptedStore({b"unknown": UNKNOWN}, defers=True)
    records = [LoadedRecord("k", (value,)) for value in (first, b"2", b"3")]
    with pytest.raises(KeyboardInterrupt):
        load.run(store, records, lambda size: size == 30 and load.loader.interrupt())
    assert load.counts() == counts
    assert [(line, key) for line, key, _ in load.failures] in ([], [(1, "k"), (2, "k"), (3, "k")])


def test_the_waiting_records_of_an_outage_are_not_sent():
    load = Load(100, backpressure=never_repeats(), outage=OutageDetector(0))
    store = ScriptedStore({b"unknown": UNKNOWN}, defers=True)
    with suppress(StoreError):
        load.run(store, values(b"unknown") * 20)
    assert load.counts() == {"indeterminate": FAILURE_MARGIN + 1, "refused": 19 - FAILURE_MARGIN}
