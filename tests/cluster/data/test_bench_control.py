"""Tests that a parent process can observe and stop `kvctl bench`."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import psutil
import pytest

from kvctl.api import Cluster
from kvctl.bench.cleanup import remove_keys
from kvctl.bench.control import BenchControl
from tests.support.waiting import DEADLINE_S, wait_until

KEYS = 8
CLIENTS = [1, pytest.param(2, marks=pytest.mark.ci)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=1) as cluster:
        yield cluster


@contextmanager
def running(
    cluster: Cluster, options: str, keys: int = KEYS
) -> Iterator[tuple[subprocess.Popen, BenchControl]]:
    command = f"bench --time 10m --keys {keys} --verify --timeout {DEADLINE_S}s {options}"
    with (
        BenchControl() as control,
        subprocess.Popen(
            [sys.executable, "-m", "kvctl", *command.split()],
            env=os.environ | cluster.environment() | control.environment,
            pass_fds=control.pass_fds,
            stdout=subprocess.PIPE,
        ) as process,
    ):
        try:
            yield process, control
        finally:
            process.kill()


@pytest.mark.parametrize("clients", CLIENTS)
def test_a_stopped_run_reports_a_stall_as_it_happens_then_verifies_and_cleans_up(
    cluster: Cluster, clients: int
) -> None:
    options = f"--clients {clients} --rate 100 --interval 100ms -o jsonl"
    with running(cluster, options) as (process, control):
        rows = []

        def next_row() -> dict:
            rows.append(json.loads(process.stdout.readline()))
            return rows[-1]

        wait_until(control.is_measuring)
        wait_until(lambda: next_row()["ops"])
        assert control.snapshot().writes > 0
        cluster.pause("n1")
        wait_until(lambda: next_row()["ops"] == 0 and rows[-1]["waiting"] > KEYS)
        assert rows[-1]["oldest_waiting_ms"] > 0
        cluster.resume("n1")
        assert control.stop()
        *last_rows, summary = map(json.loads, process.stdout)
        assert process.wait(DEADLINE_S) == 0
        assert (control.is_measuring(), control.stop()) == (False, False)
    assert sum(row["ops"] for row in rows + last_rows) == summary["ops"]
    assert (summary["errors"], summary["lost"], summary["unchecked"]) == (0, 0, 0)
    assert not list(cluster.client().scan("bench/"))


@pytest.mark.ci
@pytest.mark.parametrize("clients", CLIENTS)
def test_a_run_whose_parent_is_gone_cleans_up_and_claims_nothing_about_losses(
    cluster: Cluster, clients: int
) -> None:
    with running(cluster, f"--clients {clients} -o json") as (process, control):
        control.close()
        summary = json.load(process.stdout)
        assert process.wait(DEADLINE_S) == 7
    assert (summary["lost"], summary["unchecked"]) == (None, KEYS * clients)
    assert not list(cluster.client().scan("bench/"))


@pytest.mark.ci
def test_the_parent_can_delete_the_keys_of_a_killed_run(cluster: Cluster) -> None:
    client = cluster.client()
    with running(cluster, "--workload get --rate 10") as (_, control):
        wait_until(lambda: len(list(client.scan("bench/"))) == KEYS)
    assert remove_keys(client, control.run_id) == KEYS
    assert control.run_id is not None


@pytest.mark.ci
@pytest.mark.parametrize("clients", CLIENTS)
@pytest.mark.parametrize("is_preloading", [False, True], ids=["measuring", "preloading"])
def test_a_terminated_run_prints_its_results_and_the_cleanup_command(
    cluster: Cluster, clients: int, is_preloading: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    client, keys = cluster.client(), 200_000 if is_preloading else KEYS
    with running(cluster, f"--clients {clients} -o json", keys) as (process, control):
        if is_preloading:
            wait_until(lambda: list(client.scan("bench/", limit=1)))
        else:
            wait_until(control.is_measuring)
            for worker in psutil.Process(process.pid).children():
                worker.terminate()
        process.terminate()
        summary = json.load(process.stdout)
        assert process.wait(DEADLINE_S) == -signal.SIGTERM
    wait_until(lambda: remove_keys(client, control.run_id) == 0)  # Writes may still be in flight.
    assert (summary["lost"], summary["unchecked"]) == (None, keys * clients)
    assert f"--cleanup --run-id {control.run_id:x}" in capfd.readouterr().err


def test_a_background_run_with_several_clients_stops_on_sigterm(cluster: Cluster) -> None:
    with ExitStack() as stack:
        before = signal.signal(signal.SIGINT, signal.SIG_IGN)  # as in a job that `&` starts
        stack.callback(signal.signal, signal.SIGINT, before)
        process, control = stack.enter_context(running(cluster, "--clients 2 -o json"))
        wait_until(control.is_measuring)
        process.terminate()
        assert process.wait(DEADLINE_S) == -signal.SIGTERM
        assert json.load(process.stdout)["clients"] == 2
    wait_until(lambda: remove_keys(cluster.client(), control.run_id) == 0)
