"""Tests that commands lose nothing on the non-blocking pipes that a Node.js parent leaves them."""

import os
import select
import subprocess
from contextlib import suppress

import psutil
import pytest

from kvctl.api import Cluster
from tests.cluster.command_process import start_kvctl
from tests.support.waiting import DEADLINE_S, wait_until


def wait_until_idle(process: subprocess.Popen[str]) -> None:
    """Wait until the process either waits for its pipe or has given up."""
    idle = (psutil.STATUS_SLEEPING, psutil.STATUS_ZOMBIE)
    wait_until(lambda: process.poll() is not None or psutil.Process(process.pid).status() in idle)


@pytest.mark.parametrize(
    ("command", "start", "rest"),
    [
        ("put put -", b"one ", b"two"),
        ("batch", b"put batch one", b"' two'\n"),
    ],
)
def test_a_pause_is_not_the_end_of_the_input(
    command: str, start: bytes, rest: bytes, two_nodes: Cluster
) -> None:
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    with start_kvctl(two_nodes.home, *command.split(), stdin=reader) as process:
        with os.fdopen(writer, "wb", buffering=0) as pipe:
            pipe.write(start)
            wait_until(lambda: not select.select([reader], [], [], 0)[0])
            wait_until_idle(process)
            pipe.write(rest)
        assert process.wait(DEADLINE_S) == 0
    assert not os.get_blocking(reader), "the parent's mode must not change"
    os.close(reader)
    with two_nodes.client() as client:
        assert client.get(command.partition(" ")[0]).value == b"one two"


@pytest.mark.parametrize("unbuffered", ["1", ""])
def test_a_full_pipe_loses_no_records(
    unbuffered: str, two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    value = "v" * 100_000
    with two_nodes.client() as client:
        for number in range(3):
            client.put(f"dump:{number}", value)
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with start_kvctl(two_nodes.home, "dump", "dump:", stdout=writer) as process:
        with os.fdopen(reader) as pipe, os.fdopen(writer, "w") as writing_end:
            wait_until(lambda: not select.select([], [writer], [], 0)[1])
            wait_until_idle(process)
            writing_end.close()
            assert [line.count(value) for line in pipe] == [1, 1, 1]
        assert process.wait(DEADLINE_S) == 0


def test_a_full_pipe_loses_no_error_message(two_nodes: Cluster) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with suppress(BlockingIOError):
        while True:
            os.write(writer, b".")
    with (
        start_kvctl(two_nodes.home, "frobnicate", stderr=writer) as process,
        os.fdopen(reader) as pipe,
    ):
        os.close(writer)
        wait_until_idle(process)
        assert "frobnicate" in pipe.read()
