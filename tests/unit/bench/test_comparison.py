"""Tests for the keys, the requests and the counts of a comparison of quorum settings."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from kvctl.bench import quorum_load
from kvctl.bench.comparison import find_keys, sample_replicas
from kvctl.bench.quorum_load import QuorumLoad
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.schemas.faults import QuorumOutlook
from kvctl_node.errors import IndeterminateError, TooLargeError, UnavailableError
from tests.support.faulty_store import plain_config

RING = PartitionedRing.from_config(plain_config(5, partitions=1024)).active.map
STRICT = QuorumOutlook(
    name="majority",
    n=3,
    r=2,
    w=2,
    mode="strict",
    level="quorum",
    get=1.0,
    put=1.0,
    stale=False,
    stale_cause=None,
)
SLOPPY = replace(STRICT, mode="sloppy")
ONE = replace(STRICT, name="one", r=1, w=1, stale=True, stale_cause="no_overlap")
KEY = b"bench/1/1/0"


def test_the_sample_has_each_replica_set_in_its_proportion() -> None:
    sample = Counter(map(frozenset, sample_replicas(RING, 100)))
    assert sample.total() == 100
    for replicas, ranges in Counter(map(frozenset, RING.owners)).items():
        assert abs(sample[replicas] - 100 * ranges / RING.partitions) < 1


def test_the_keys_of_every_setting_have_the_same_replicas() -> None:
    replicas = sample_replicas(RING, 100)
    for prefix in "a/", "b/":
        keys = find_keys(RING, prefix, replicas)
        assert all(key.startswith(prefix.encode()) for key in keys)
        assert [RING.owners_of(RING.partition_of(key)) for key in keys] == replicas
        assert list(keys.values()) == replicas


class Bench:
    """A load on one key of n1, n2 and n3, whose mock clients return the newest value."""

    def __init__(self, setting: QuorumOutlook = STRICT, live: str = "n1 n2 n3") -> None:
        self.values: list[bytes] = []
        self.coordinator, self.degraded_write = "n1", False
        self.client, self.prober = AsyncMock(), AsyncMock()
        self.client.put.side_effect = self.put
        self.client.get.side_effect = self.prober.get.side_effect = self.reads(lambda v: v[-1:])
        keys = {KEY: ("n1", "n2", "n3")}
        self.load = QuorumLoad(setting, keys, live.split(), client=self.client, prober=self.prober)

    def put(self, key: bytes, value: bytes, **_: object) -> SimpleNamespace:
        self.values.append(value)
        context, degraded = f"c{len(self.values)}", self.degraded_write
        return SimpleNamespace(context=context, coordinator=self.coordinator, degraded=degraded)

    def reads(self, select: Callable[[list[bytes]], list[bytes]], **flags: bool) -> Any:
        flags = {"degraded": False, "possibly_stale": False} | flags
        return lambda *_, **__: SimpleNamespace(values=tuple(select(self.values)), **flags)

    def run(self, passes: int = 2, limit_s: float = 60) -> Any:
        now_s = time.monotonic()
        asyncio.run(self.load.run([now_s] * passes, 0, now_s + limit_s))
        return self.load.summary()


@pytest.fixture(autouse=True)
def _no_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quorum_load, "GET_DELAY_S", 0)


def test_each_put_carries_the_previous_context_and_only_probes_choose_a_node() -> None:
    bench = Bench(ONE)
    row = bench.run(40)
    assert [call.kwargs for call in bench.client.put.call_args_list[:2]] == [
        {"mode": "strict", "w": 1, "context": None, "blind": True},
        {"mode": "strict", "w": 1, "context": "c1", "blind": False},
    ]
    assert bench.client.get.call_args.kwargs == {"mode": "strict", "r": 1}
    probes = [call.kwargs for call in bench.prober.get.call_args_list]
    assert {probe.pop("via") for probe in probes} == {"n2", "n3"}
    assert probes[0] == {"mode": "strict", "r": 1, "repair": "none"}
    assert (row.get.requests, row.put.succeeded, row.probes, row.stale) == (40, 1, 40, 0)


def test_a_level_replaces_r_and_w() -> None:
    bench = Bench(replace(SLOPPY, level="local"))
    bench.run()
    assert bench.client.get.call_args.kwargs == {"mode": "sloppy", "level": "local"}
    assert bench.client.put.call_args.kwargs.keys() == {"mode", "level", "context", "blind"}


def test_staleness_is_unknown_without_another_live_primary() -> None:
    row = Bench(live="n1 n4").run()
    assert (row.probes, row.stale, row.get.succeeded) == (0, None, 1)


def test_a_failed_probe_does_not_count() -> None:
    bench = Bench()
    bench.prober.get.side_effect = UnavailableError("no quorum")
    row = bench.run()
    assert (row.probes, row.stale, row.get.succeeded, row.wrong) == (0, None, 1, 0)


@pytest.mark.parametrize(
    ("setting", "cause", "wrong"),
    [
        (ONE, "", 0),
        (replace(SLOPPY, level="local", stale_cause="local_level"), "", 0),
        (STRICT, "", 2),
        (STRICT, "degraded", 2),
        (SLOPPY, "", 2),
        (SLOPPY, "degraded", 0),
        (SLOPPY, "possibly_stale", 0),
        (SLOPPY, "degraded_write", 0),
    ],
)
def test_a_stale_read_is_wrong_unless_the_setting_permits_it(
    setting: QuorumOutlook, cause: str, wrong: int
) -> None:
    bench = Bench(setting)
    bench.degraded_write = cause == "degraded_write"
    bench.prober.get.side_effect = bench.reads(lambda values: values[-2:-1], **{cause: True})
    row = bench.run()
    assert (row.stale, row.wrong) == (1, wrong)


@pytest.mark.parametrize(
    "corrupt", [lambda value: value[:-1], lambda value: b"\0\0\0\x09" + value[4:], lambda _: None]
)
def test_a_value_that_the_run_did_not_write_is_always_wrong(corrupt: Any) -> None:
    bench = Bench(ONE)
    bench.client.get.side_effect = bench.reads(lambda values: [corrupt(values[-1])])
    assert bench.run().wrong == 2


@pytest.mark.parametrize(("error", "is_complete"), [(UnavailableError, 1), (IndeterminateError, 0)])
def test_a_failed_put_counts_and_may_leave_a_write(error: type, is_complete: bool) -> None:
    bench = Bench()
    bench.run(3)
    bench.client.put.side_effect = error("no quorum")
    row = bench.run(1)
    assert (row.put.requests, row.put.succeeded, row.get.succeeded) == (4, 0.75, 1)
    assert (row.probes, row.wrong) == (3, 0)
    assert (asyncio.run(bench.load.delete_keys()), bench.load.removed) == (is_complete, 1)
    bench.client.delete.assert_called_once_with(KEY, mode="strict", w=2, context="c3", via="n1")


def test_a_key_is_deleted_through_each_of_its_coordinators() -> None:
    bench = Bench()
    bench.run(1)
    bench.coordinator = "n3"
    bench.run(1)
    assert (asyncio.run(bench.load.delete_keys()), bench.load.removed) == (True, 1)
    deletes = [call.kwargs for call in bench.client.delete.call_args_list]
    assert sorted((item["via"], item["context"]) for item in deletes) == [
        ("n1", "c2"),
        ("n3", "c2"),
    ]


def test_a_failed_delete_leaves_the_cleanup_incomplete() -> None:
    bench = Bench()
    bench.run()
    bench.client.delete.side_effect = UnavailableError("no quorum")
    assert (asyncio.run(bench.load.delete_keys()), bench.load.removed) == (False, 0)


def test_an_error_that_no_fault_causes_ends_the_run() -> None:
    bench = Bench()
    bench.client.put.side_effect = TooLargeError("the key is too long")
    with pytest.raises(TooLargeError):
        bench.run()


def test_a_key_that_has_fallen_behind_gives_up() -> None:
    assert Bench().run(limit_s=-1).put.requests == 0


def test_a_hanging_request_delays_no_other_key() -> None:
    client, keys = AsyncMock(), dict.fromkeys([b"hangs", b"other"], ("n1",))
    finished = asyncio.Event()

    async def put(key: bytes, *_: object, **__: object) -> None:
        if key == b"hangs":
            await finished.wait()
        finished.set()
        raise UnavailableError("no quorum")

    client.put.side_effect, client.get.side_effect = put, UnavailableError("no quorum")
    load = QuorumLoad(STRICT, keys, (), client=client, prober=client)
    asyncio.run(asyncio.wait_for(load.run([0], 0, float("inf")), 60))
    assert load.summary().put.requests == 2
