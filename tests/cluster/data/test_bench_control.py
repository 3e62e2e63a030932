"""Tests that a parent process can observe and stop `kvctl bench`."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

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
def running(cluster: Cluster, options: str) -> Iterator[tuple[subprocess.Popen, BenchControl]]:
    command = f"bench --time 10m --keys {KEYS} --verify --timeout {DEADLINE_S}s {options}"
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
        assert control.interval().p99_ms > 0
        cluster.pause("n1")
        wait_until(lambda: next_row()["ops"] == 0)
        wait_until(lambda: control.interval().p99_ms is None)
        cluster.resume("n1")
        assert control.stop()
        *last_rows, summary = map(json.loads, process.stdout)
        assert process.wait(DEADLINE_S) == 0
        assert (control.is_measuring(), control.interval(), control.stop()) == (False, None, False)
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
