"""Tests that a check of real Redis servers has evidence for its verdict, and restores them."""

import shutil
import signal
from contextlib import closing
from pathlib import Path

import psutil
import pytest
import redis

from kvctl.extensions.check import Guarantee, Result, Verdict
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.extensions.targets.registry import open_target
from kvctl_node.errors import InvalidRequestError
from tests.cluster.check.external_stores import processes_in, redis_cluster, redis_server
from tests.cluster.command_process import start_kvctl
from tests.support.checked_runs import run_check
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed"),
]

RESTARTABLE = "--set-proc-title no"
DURABLE = f"{RESTARTABLE} --appendonly yes --appendfsync always"


def check(url: str, **options) -> Verdict:
    defaults = {"workload": "register", "seed": 2, "seconds": 0.5, "rate_hz": 100}
    return run_check(Plan(target=url, **defaults | options)).verdict


def replica_of(url: str) -> str:
    return f"--replicaof 127.0.0.1 {url.rpartition(':')[2]}"


def joined(first: str, second: str) -> str:
    return f"{first},{second.removeprefix('redis://')}"


@pytest.mark.parametrize(
    ("options", "result"), [(RESTARTABLE, Result.INVALID), (DURABLE, Result.VALID)]
)
def test_a_killed_server_is_valid_only_with_persistence(options, result, tmp_path: Path) -> None:
    with redis_server(tmp_path / "redis", options) as url:
        verdict = check(url, seconds=2, faults=(FaultKind.KILL,))
    assert verdict.result is result, verdict.why


def test_unrelated_servers_have_not_converged(tmp_path: Path) -> None:
    with redis_server(tmp_path / "a") as first, redis_server(tmp_path / "b") as second:
        verdict = check(joined(first, second), settle_s=0.2)
    assert [violation.guarantee for violation in verdict.violations] == [Guarantee.CONVERGENCE]


def test_convergence_is_claimed_only_if_the_replica_is_listed(tmp_path: Path) -> None:
    with (
        redis_server(tmp_path / "a", "--repl-diskless-sync-delay 0") as master,
        redis_server(tmp_path / "b", replica_of(master)) as replica,
    ):
        compared = check(joined(master, replica))
        not_compared = check(master)
    assert (compared.result, not_compared.result) == (Result.VALID, Result.VALID)
    assert compared.promised - not_compared.promised == {Guarantee.CONVERGENCE}


@pytest.mark.long
def test_cluster_replicas_are_compared_with_their_own_master(tmp_path: Path) -> None:
    keys = [f"key{number}" for number in range(20)]
    with redis_cluster(tmp_path / "redis", failover_ms=60_000) as url:
        target = open_target(url)
        with closing(target.open_store()) as store:
            for key in keys:
                store.write(key, b"old")
            assert target.divergent_keys(keys, 120) == []
            for replica in target.nodes[3:]:
                with redis.from_url(f"redis://{replica}") as client:
                    client.config_set("masterauth", "wrong")
                    client.config_set("masteruser", "nobody")
                    client.execute_command("CLIENT KILL TYPE master")
            store.write(keys[7], b"new")
        assert target.divergent_keys(keys, 0) == [keys[7]]


KILL = PlannedFault(0, FaultKind.KILL, 0.0, 1.0, ())


@pytest.mark.parametrize(
    ("config_file", "setting", "options"),
    [
        ("redis.conf", "dir {top}/elsewhere", ""),
        ("redis.conf", 'dir "./data"', ""),
        ("../elsewhere/redis.conf", "dir data", ""),
        ("{top}/elsewhere/redis.conf", "dir data", ""),
        ("{top}/server0/redis.conf", "include common.conf\ndir {top}/elsewhere", ""),
        ("redis.conf", "include common.*", ""),
        ("", "", "--dir data"),
    ],
)
def test_a_server_with_relative_paths_is_restarted_with_its_data(
    config_file: str, setting: str, options: str, tmp_path: Path
) -> None:
    top = tmp_path / "redis"
    config_file = config_file.format(top=top)
    for directory in ("elsewhere", "server0/data/data"):
        (top / directory).mkdir(parents=True)
    (top / "server0" / "common.conf").write_text("dir data\n")
    if config_file:
        (top / "server0" / config_file).write_text(setting.format(top=top) + "\n")
    with redis_server(top, f"{DURABLE} {options}", config_file=config_file) as url:
        target = open_target(url)
        with closing(target.open_store()) as store:
            store.write("kept", b"1")
        assert [*target.fault_lifecycle(KILL._replace(nodes=target.nodes))] == [0, 1]
        target.wait_for_convergence(120)
        with closing(target.open_store()) as store:
            assert store.read("kept").values == (b"1",)


def test_a_server_whose_configuration_file_is_gone_is_not_killed(tmp_path: Path) -> None:
    config_file = tmp_path / "redis.conf"
    config_file.touch()
    with redis_server(tmp_path / "redis", RESTARTABLE, config_file=str(config_file)) as url:
        config_file.unlink()
        target = open_target(url)
        with pytest.raises(InvalidRequestError, match=r"redis\.conf"):
            next(target.fault_lifecycle(KILL._replace(nodes=target.nodes)))
        assert not target.convergence_blocker()


def test_a_server_that_would_restart_with_other_data_is_not_killed(tmp_path: Path) -> None:
    options = f"{RESTARTABLE} --enable-protected-configs yes --dir {tmp_path}/redis"
    with redis_server(tmp_path / "redis", options) as url, redis.from_url(url) as client:
        client.config_set("dir", "server0")
        target = open_target(url)
        with pytest.raises(InvalidRequestError, match="server0"):
            next(target.fault_lifecycle(KILL._replace(nodes=target.nodes)))
        assert client.ping()


def test_sigterm_resumes_a_paused_server_and_deletes_the_keys(tmp_path: Path) -> None:
    with redis_server(tmp_path / "redis") as url:
        [server] = processes_in(tmp_path / "redis")
        options = ("--faults", "pause", "--time", "20s", "--rate", "50", "--seed", "1")
        process = start_kvctl(tmp_path, "check", "--target", url, *options)
        wait_until(lambda: server.status() == psutil.STATUS_STOPPED)
        process.terminate()
        process.communicate(timeout=120)
        assert process.returncode == -signal.SIGTERM
        assert server.status() != psutil.STATUS_STOPPED
        with redis.from_url(url) as client:
            assert client.info("commandstats")["cmdstat_set"]["calls"] > 0
            assert client.dbsize() == 0
