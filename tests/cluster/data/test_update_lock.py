"""Tests of how `kvctl update` processes wait for each other."""

import os
import shlex
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from kvctl import Cluster
from tests.support.waiting import wait_until

KVCTL = shlex.join([sys.executable, "-m", "kvctl"])
HOLD = "touch held; until [ -e release ]; do sleep 0.05; done; printf first"


def update(key: str, script: str) -> str:
    return f"{KVCTL} update {key} -q --default '' -- sh -c {shlex.quote(script)}"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def start(cluster, tmp_path):
    """Return a function that starts a command line, whose processes are killed after the test."""

    def kill(process):
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)

    def start(line):
        process = subprocess.Popen(
            shlex.split(line),
            cwd=tmp_path,
            env=os.environ | cluster.environment(),
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        stack.enter_context(process)
        stack.callback(kill, process)
        return process

    with ExitStack() as stack:
        yield start


def test_a_waiter_names_the_holder_and_ends_on_ctrl_c(cluster, start, tmp_path):
    holder = start(update("busy", HOLD))
    wait_until((tmp_path / "held").exists)
    interrupted, patient = (start(f"{KVCTL} update busy -- tr a-z A-Z") for _ in range(2))
    for waiter in (interrupted, patient):
        assert f"waiting for process {holder.pid}" in waiter.stderr.readline()
    interrupted.send_signal(signal.SIGINT)
    assert interrupted.wait() == -signal.SIGINT
    (tmp_path / "release").touch()
    assert (holder.wait(), patient.wait()) == (0, 0)
    assert cluster.client().get("busy").values == (b"FIRST",)


def test_the_command_of_a_killed_update_does_not_keep_the_lock(cluster, start, tmp_path):
    holder = start(update("killed", HOLD))
    wait_until((tmp_path / "held").exists)
    holder.kill()
    try:
        assert start(update("killed", "printf second")).wait() == 0
    finally:
        os.killpg(holder.pid, signal.SIGKILL)
    assert cluster.client().get("killed").values == (b"second",)


@pytest.mark.parametrize(
    "script", ["{} && printf outer", pytest.param("{} &", marks=pytest.mark.ci, id="orphan")]
)
def test_a_nested_update_of_the_same_key_fails(cluster, start, script):
    outer = start(update("nested", script.format(update("nested", "printf inner"))))
    assert "deadlock" in outer.communicate()[1]
    assert (outer.returncode, cluster.client().get("nested").found) == (1, False)


@pytest.mark.ci
def test_a_cycle_of_nested_updates_is_broken(cluster, start):
    def nest(outer, inner):
        meet = f"touch {outer}; until [ -e {inner} ]; do sleep 0.05; done"
        return start(update(outer, f"{meet}; {update(inner, 'cat; echo in')} && echo out"))

    processes = [nest("a", "b"), nest("b", "c"), nest("c", "a")]
    for process in processes:
        errors = process.communicate()[1]
        assert process.returncode == ("deadlock" in errors)
    assert any(process.returncode for process in processes)
    assert all(len(cluster.client().get(key).siblings) <= 1 for key in "abc")


@pytest.mark.ci
def test_a_nested_update_waits_for_an_unrelated_one(cluster, start, tmp_path):
    holder = start(update("inner", HOLD))
    wait_until((tmp_path / "held").exists)
    outer = start(update("outer", f"{KVCTL} update inner -- tr a-z A-Z && printf done"))
    assert f"waiting for process {holder.pid}" in outer.stderr.readline()
    (tmp_path / "release").touch()
    assert (holder.wait(), outer.wait()) == (0, 0)
    assert cluster.client().get("inner").values == (b"FIRST",)
