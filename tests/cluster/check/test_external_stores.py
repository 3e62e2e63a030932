"""Tests for etcd and Redis as targets of check, bench, load and dump."""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import pytest
import redis

from kvctl.bench.read_back import ReadBack
from kvctl.bench.runner import run_bench
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import WorkloadOptions
from kvctl.extensions.check import Guarantee, Result
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.client_adapter import connect_external
from kvctl.extensions.targets.fault_schedule import FaultKind
from kvctl.extensions.targets.registry import open_target
from kvctl.extensions.targets.target import RequestOptions
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.cluster.check.external_stores import etcd_cluster, free_ports, redis_server
from tests.support.checked_runs import run_check
from tests.support.waiting import DEADLINE_S, wait_until

ETCD = pytest.mark.skipif(not shutil.which("etcd"), reason="etcd is not installed")
REDIS = pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed")


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of a cluster that the tests share."""
    with etcd_cluster(tmp_path_factory.mktemp("stores") / "etcd") as url:
        yield url


def is_reachable(url: str) -> bool:
    try:
        return bool(open_target(url))
    except UnavailableError:
        return False


@pytest.mark.long
@ETCD
def test_etcd_is_linearizable_while_members_are_killed(etcd: str, tmp_path: Path) -> None:
    plan = Plan(
        workload="append",
        seed=1,
        seconds=4,
        clients=4,
        rate_hz=300,
        faults=(FaultKind.KILL, FaultKind.PAUSE),
        target=etcd,
    )
    verdict = run_check(plan, out=tmp_path / "run").verdict
    assert verdict.result is Result.VALID, verdict.why
    assert Guarantee.LINEARIZABILITY in verdict.promised
    assert verdict.operations["ok"] > 50


@REDIS
def test_single_redis_server_without_faults_is_valid(tmp_path: Path) -> None:
    with redis_server(tmp_path / "redis") as url:
        plan = Plan(workload="counter", seed=1, seconds=1, target=url)
        assert run_check(plan).verdict.result is Result.VALID


@pytest.mark.long
@REDIS
def test_redis_is_not_killed_if_its_command_line_is_unknown(tmp_path: Path) -> None:
    """The kill fault must not kill a Redis server that it would be unable to restart.

    A restart needs the server's original command line, which Redis replaces with a process title by
    default.
    """
    with redis_server(tmp_path / "redis") as url:
        plan = Plan(workload="register", seed=1, seconds=1, faults=(FaultKind.KILL,), target=url)
        verdict = run_check(plan, out=tmp_path / "run").verdict
        assert is_reachable(url)
    assert verdict.result is Result.UNKNOWN
    assert "cannot read the original command line" in verdict.why


@pytest.fixture(params=[pytest.param("etcd", marks=ETCD), pytest.param("redis", marks=REDIS)])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The URL of each external store in turn."""
    if request.param == "etcd":
        yield request.getfixturevalue("etcd")
        return
    with redis_server(tmp_path / "redis") as url:
        yield url


@pytest.mark.ci
@pytest.mark.sample("etcd")
def test_records_round_trip_through_an_external_store(
    url: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("kvctl.extensions.targets.etcd.KEYS_PER_PAGE", 50)
    kvctl_command = Command(monkeypatch)
    lines = [{"key": f"a*[{number:04}", "value": "é", "enc": "utf-8"} for number in range(120)]
    lines += [{"key": "a*[binary", "value": "/w==", "enc": "base64"}]
    lines += [{"key_base64": "YSpb/wA=", "value": "x", "enc": "utf-8"}]
    records = tmp_path / "records.jsonl"
    records.write_text("".join(json.dumps(line) + "\n" for line in [*lines, *lines]))
    assert kvctl_command("load", str(records), "--target", url).code == 0
    assert kvctl_command("load", "--target", url, stdin=b'{"key":"b","value":"x"}').code == 0
    dumped = kvctl_command("dump", "a*[", "--sort", "--target", url)
    assert dumped.lines == lines
    conflict = b'{"key":"torn","siblings":[{"value":"x"},{"value":"y"}]}'
    rejected = kvctl_command("load", "--target", url, stdin=conflict)
    assert rejected.code == 1
    assert "siblings" in rejected.stderr


@pytest.mark.long
def test_benchmark_runs_on_an_external_store_and_removes_its_keys(url: str) -> None:
    options = WorkloadOptions(workload="mixed", seconds=0.3, in_flight=8, keys=50)
    report = run_bench(WorkerConfig(options, target=url), clients=2)
    assert report.ops > 0
    assert (report.errors, report.removed) == (0, 100)
    with connect_external(url) as client:
        assert not list(client.scan("bench/"))


@pytest.mark.long
def test_benchmark_reports_the_keys_that_an_external_store_lost(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose_keys_and_run(check: ReadBack) -> None:
        with connect_external(url) as client, client.batch(4) as batch:
            for key in check.unchecked:
                batch.delete(key)
        run(check)

    options = WorkloadOptions(seconds=0.1, in_flight=4, keys=8, rate=50, verify=True)
    config, run = WorkerConfig(options, target=url), ReadBack.run
    intact = run_bench(config)
    assert (intact.errors, intact.lost, intact.unchecked) == (0, 0, 0)
    monkeypatch.setattr(ReadBack, "run", lose_keys_and_run)
    emptied = run_bench(config)
    assert (emptied.errors, emptied.lost, emptied.unchecked) == (0, 8, 0)


@pytest.mark.sample(every=2)
def test_a_check_deletes_its_own_keys_and_no_others(url: str) -> None:
    with connect_external(url) as client:
        with client.batch() as batch:
            batch.put("check-mine", b"1")
        verdict = run_check(Plan(workload="set", seed=1, seconds=0.5, target=url)).verdict
        assert verdict.result is Result.VALID, verdict.why
        assert [record.key for record in client.scan("check-")] == [b"check-mine"]


RESTRICTED_REDIS_OPTIONS = "--requirepass s3cr:t --maxmemory 3mb --maxmemory-policy noeviction"


@pytest.mark.ci
@REDIS
def test_single_server_redis_cluster_works_as_a_target(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    [bus] = free_ports(1)
    options = f"--cluster-enabled yes --cluster-port {bus}"
    with redis_server(tmp_path / "redis", options) as server:
        url = f"{server}/0"
        kvctl_command = Command(monkeypatch)
        rejected = kvctl_command("load", "--target", url, stdin=b'{"key":"a","value":"1"}')
        assert (rejected.code, "internal error" in rejected.stderr) == (1, False)  # No slots yet.
        with redis.from_url(url) as client:
            client.execute_command("CLUSTER ADDSLOTSRANGE", 0, 16383)
            wait_until(lambda: client.cluster("INFO")["cluster_state"] == "ok")
        assert kvctl_command("load", "--target", url, stdin=b'{"key":"a","value":"1"}').code == 0
        assert [line["key"] for line in kvctl_command("dump", "--target", url).lines] == ["a"]


@REDIS
def test_redis_dump_reports_omitted_data(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    with redis_server(tmp_path / "redis", RESTRICTED_REDIS_OPTIONS) as server:
        url = server.replace("//", "//default:s3cr%3At@") + "/1"
        with redis.from_url(url) as client:
            client.mset({"a": 1, b"\xff": 1})
            client.set("brief", 1, ex=1000)
            client.rpush("list", 1)
        dumped = Command(monkeypatch)("dump", "--sort", "--target", url)
    keys = [next(iter(line.values())) for line in dumped.lines]
    assert (dumped.code, keys) == (1, ["a", "brief", "/w=="])
    assert ["expires_ms" in line for line in dumped.lines] == [False, True, False]
    assert "1 key of a non-string type" in dumped.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    ("start", "late_ms"),
    [
        pytest.param(partial(redis_server, options=""), 0, marks=REDIS, id="redis"),
        pytest.param(partial(etcd_cluster, members=1), 60_000, marks=ETCD, id="etcd"),
    ],
)
def test_load_and_dump_preserve_expiry(
    start: Callable[[Path], AbstractContextManager[str]],
    late_ms: int,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    later_ms = 4_000_000_000_123
    records = (
        b'{"key":"a","value":"1","expires_ms":%d}\n{"key":"b","value":"2"}\n'
        b'{"key":"old","value":"3","expires_ms":1000000000000}\n'
        b'{"key":"c","siblings":[{"value":"4","expires_ms":%d},{"value":"5","expires_ms":%d}]}\n'
    ) % (later_ms, later_ms - 1_000_000, later_ms)
    command = Command(monkeypatch)
    with start(tmp_path / "store") as url:
        loaded = command("load", "--target", url, "--merge", "wc -l", "-o", "json", stdin=records)
        assert loaded.document.items() >= {"loaded": 3, "expired": 1, "differing": 0}.items()
        expiring, permanent, merged = command("dump", "--sort", "--target", url).lines
    assert "expires_ms" not in permanent
    for record in (expiring, merged):
        assert later_ms <= record["expires_ms"] <= later_ms + late_ms


@REDIS
def test_redis_rejections_are_definite_failures(tmp_path: Path) -> None:
    with redis_server(tmp_path / "redis", RESTRICTED_REDIS_OPTIONS) as server:
        url = server.replace("//", "//:s3cr:t@")
        with pytest.raises(UnavailableError) as caught:
            open_target(server)
        assert "REDISCLI_AUTH" in caught.value.hint
        store = open_target(url).open_store()
        store.write("a", b"1")
        with pytest.raises(UnavailableError, match="maxmemory"):
            for number in range(40):
                store.write(f"full{number}", bytes(100_000))
    wait_until(lambda: not is_reachable(url))
    with pytest.raises(UnavailableError, match="refused"):
        store.write("a", b"2")


@pytest.mark.ci
@ETCD
def test_etcd_rejections_are_definite_failures(tmp_path: Path) -> None:
    with etcd_cluster(tmp_path / "etcd", members=1) as url:
        store = open_target(url, RequestOptions(timeout_s=DEADLINE_S)).open_store()
        with pytest.raises(UnavailableError, match=r"too large|larger than max"):
            store.write("large", bytes(3_000_000))
        assert store.read("large").values == ()
    wait_until(lambda: not is_reachable(url))
    with pytest.raises(UnavailableError, match="refused"):
        store.write("a", b"1")
