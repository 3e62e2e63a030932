"""Tests for a client of the background traffic, with a scripted store."""

from collections.abc import Callable
from pathlib import Path
from unittest.mock import MagicMock, call

import pytest
from msgspec.structs import replace

from kvctl.bench.progress import Outcome
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.traffic.generator import SHARED_RETRY_TURNS, Tally, TrafficGenerator
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import UnavailableError
from tests.support import simulated_store


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0)


def send_requests(engine: object, count: int, side: str = "", nodes: tuple[str, ...] = ()) -> Tally:
    """Run a client for `count` requests, without a cleanup."""
    outcomes: list[Outcome] = []

    def measure(operation: str, request: Callable[[], Outcome]) -> Outcome:
        outcomes.append(request())
        if len(outcomes) == count:
            traffic.abandon()
        return outcomes[-1]

    traffic = TrafficGenerator(lambda: engine, MagicMock(measure=measure), "t:", side)
    traffic.tally = Tally(nodes)
    traffic.run()
    return traffic.tally


def scripted_engine(
    *capabilities: Capability, siblings: int = 1, is_stale: bool = False
) -> tuple[MagicMock, MagicMock]:
    """Return an engine and its client, whose results have the contexts `read` and `written`."""
    engine = MagicMock(capabilities=set(capabilities))
    client = engine.connect.return_value.__enter__.return_value
    client.put.return_value = MagicMock(context="written", revision=None)
    client.get.return_value = MagicMock(
        context="read", revision=None, siblings=[b"v"] * siblings, _is_last_resort=is_stale
    )
    return engine, client


@pytest.mark.parametrize(
    ("side", "capabilities", "keys"),
    [
        ("B", [Capability.SIBLINGS], b"t:s0 t:s1 t:s2 t:B0"),
        ("B", [], b"t:B0 t:B1"),
        ("", [Capability.SIBLINGS], b"t:0 t:1"),
    ],
)
def test_a_side_first_writes_the_shared_keys_if_the_store_keeps_siblings(
    side: str, capabilities: list[Capability], keys: bytes
) -> None:
    engine, client = scripted_engine(*capabilities)
    send_requests(engine, 4, side)
    assert [put.args[0] for put in client.put.call_args_list] == keys.split()


def test_the_nodes_of_a_side_take_turns() -> None:
    engine, client = scripted_engine()
    send_requests(engine, 4, "B", ("n1", "n2"))
    assert client.method_calls == [
        call.put(b"t:B0", b"0", context=None, via="n1"),
        call.get(b"t:25", via="n1"),
        call.put(b"t:B1", b"1", context=None, via="n2"),
        call.get(b"t:26", via="n2"),
    ]


@pytest.mark.parametrize(
    ("siblings", "is_stale", "context"),
    [(1, False, "written"), (2, False, "read"), (2, True, "written")],
)
def test_a_write_resolves_the_siblings_that_a_quorum_read_found(
    siblings: int, is_stale: bool, context: str
) -> None:
    engine, client = scripted_engine(Capability.SIBLINGS, siblings=siblings, is_stale=is_stale)
    send_requests(engine, 2 * generator.KEY_COUNT + 1)
    assert client.put.call_args == call(b"t:0", b"50", context=context, via=None)


def test_a_side_does_not_take_over_the_keys_that_it_reads() -> None:
    engine, client = scripted_engine(siblings=2)
    traffic = TrafficGenerator(lambda: engine, TrafficMeter(), "t:", "B")
    traffic.tally = Tally()
    client.get.side_effect = lambda *_, **__: traffic.stop() or client.get.return_value
    traffic.run()
    assert client.delete.call_args_list == [call(b"t:B0", context=None)]


def test_gets_follow_a_cluster_that_allows_stale_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = replace(simulated_store.CONFIG, allow_stale=True)
    monkeypatch.setattr(simulated_store, "CONFIG", config)
    with simulated_store.simulated_store(tmp_path) as store:
        store.client.put("t:25", "v", w="all")
        store.stop("n1", "n2")
        assert send_requests(store.engine, 2).recent["get"] == (Outcome.OK,)


def test_a_shared_key_that_has_siblings_is_skipped_once_and_counts_as_no_write() -> None:
    engine, client = scripted_engine(Capability.SIBLINGS, siblings=2)
    meter = TrafficMeter()
    traffic = TrafficGenerator(lambda: engine, meter, "t:", side="B")
    traffic.tally = tally = Tally(("n1",))

    def put(*_: object, **__: object) -> None:
        traffic.abandon()
        raise UnavailableError("no quorum")

    client.put.side_effect = put
    traffic.run()
    totals = meter.snapshot()
    assert (totals.writes, totals.failed_writes, list(tally.shared_keys_due)) == (0, 1, [])


def test_a_shared_key_out_of_reach_is_retried_now_and_then_and_its_failures_count() -> None:
    engine, meter = MagicMock(capabilities={Capability.SIBLINGS}), TrafficMeter()
    traffic = TrafficGenerator(lambda: engine, meter, "t:", side="B")
    traffic.tally = Tally(("n1",))
    client = engine.connect.return_value.__enter__.return_value

    def get(key: bytes, **_: object) -> MagicMock:
        if key.startswith(b"t:s"):
            raise UnavailableError("no replica is on this side")
        if client.put.call_count == 3 * SHARED_RETRY_TURNS:
            traffic.abandon()
        return MagicMock(siblings=())

    client.get.side_effect = get
    traffic.run()
    totals = meter.snapshot()
    assert (totals.rejected, totals.writes) == (3, 3 * SHARED_RETRY_TURNS)
