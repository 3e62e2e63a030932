"""Tests that worker processes end with the command that started them, however it ends."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psutil
import pytest

from kvctl.api import Cluster
from tests.support.waiting import wait_until

GRADES_FOREVER = """
from kvctl.extensions.lab.grading import workers

class EndlessGrader:
    def __init__(self, puzzle, submission):
        pass

    def run(self):
        print("grading", flush=True)
        while True:
            pass

workers.Grader = EndlessGrader
list(workers.grade_all(None, [None], cpu_s=3600))
"""


def has_ended(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return process.status() == psutil.STATUS_ZOMBIE
    return True


@contextmanager
def started(*arguments: str, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    command = sys.executable, "-P", *arguments
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | environment) as parent:
        try:
            yield parent
        finally:
            parent.kill()


def assert_workers_end(parent: subprocess.Popen[bytes], number: int, *, count: int) -> None:
    workers = psutil.Process(parent.pid).children()
    try:
        assert len(workers) == count
        parent.send_signal(number)
        wait_until(lambda: all(map(has_ended, workers)), "the workers to end")
    finally:
        for worker in workers:
            with suppress(psutil.NoSuchProcess):
                worker.kill()


@pytest.mark.parametrize(
    "number", [signal.SIGTERM, pytest.param(signal.SIGKILL, marks=pytest.mark.long)]
)
def test_benchmark_clients_end_with_their_parent(number: int) -> None:
    bench = "-m kvctl bench --clients 2 --keys 2 --rate 20 --put blind --time 5m"
    with Cluster(nodes=1) as cluster, started(*bench.split(), **cluster.environment()) as parent:
        client = cluster.client()
        wait_until(lambda: list(client.scan("bench/", limit=1)), "the measurement to start")
        assert_workers_end(parent, number, count=2)


@pytest.mark.long
def test_a_grading_worker_ends_with_its_parent() -> None:
    with started("-c", GRADES_FOREVER) as parent:
        assert parent.stdout.readline() == b"grading\n"
        assert_workers_end(parent, signal.SIGKILL, count=1)
