"""Tests for `kvctl inspect` on the files of a stopped cluster: copied, read-only or damaged."""

import errno
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import kvctl
from kvctl.engine.up_options import UpOptions
from kvctl_node.storage import offline_store
from tests.cli.cli_run import Command
from tests.cluster.data.test_inspect import command_for
from tests.cluster.fast_timing import fast_config

pytestmark = pytest.mark.slow

SIGNAL_DURING_COPY = """
import os, shutil, sys
from kvctl.cli.app import main
from kvctl_node.storage import offline_store

def copy_and_signal(source, target):
    shutil.copyfile(source, target)
    os.kill(os.getpid(), int(sys.argv[1]))

offline_store.copyfile = copy_and_signal
main(["inspect", "--node", "n3"])
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[kvctl.Cluster]:
    """A cluster whose n3 was killed with `apple` in an SSTable. The others then stored `bread`."""
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as running:
        with running.client() as client:
            client.put("cart", "apple", w=3)
            running.flush()
            running.kill("n3")
            client.put("cart", "bread", via="n1")
        yield running


@pytest.fixture
def run(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    return command_for(cluster, monkeypatch)


@pytest.fixture
def copy(
    cluster: kvctl.Cluster, run: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Path:
    """The directory of the cluster in a copy of its home, which `run` now uses."""
    home = tmp_path / "artifact"

    def sockets(directory: str, names: list[str]) -> list[str]:
        return [name for name in names if Path(directory, name).is_socket()]

    with cluster.pause("n1", "n2"):
        shutil.copytree(cluster.home, home, ignore=sockets)
    monkeypatch.setenv("KVCTL_HOME", str(home))
    return home / "clusters" / cluster.name


def copies_of_cart(run: Command) -> dict[str, tuple[str, str]]:
    nodes = run("inspect", "cart", "-o", "json").document["nodes"]
    return {name: (node["state"], node["versions"][0]["value"]) for name, node in nodes.items()}


def test_a_copy_is_read_from_its_own_files_and_left_unchanged(run: Command, copy: Path) -> None:
    def change_times() -> dict[Path, int]:
        return {path: path.stat().st_ctime_ns for path in copy.parent.parent.rglob("*")}

    before = change_times()
    assert copies_of_cart(run) == {  # The original's n1 and n2 would have answered as `up`.
        "n1": ("stopped", "bread"),
        "n2": ("stopped", "bread"),
        "n3": ("stopped", "apple"),
    }
    assert "apple" in run("inspect", "--node", "n3").text
    assert "--node n3" in run("inspect", "n3").stderr
    assert "inspect" in run("get", "cart").stderr
    assert change_times() == before


def test_a_read_only_home_still_tells_dead_from_stopped(
    cluster: kvctl.Cluster, run: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    real_open = os.open

    def open_read_only(path: Any, flags: int, *args: Any, **options: Any) -> int:
        if flags & os.O_ACCMODE != os.O_RDONLY and Path(path).is_relative_to(cluster.home):
            raise OSError(errno.EROFS, os.strerror(errno.EROFS), path)
        return real_open(path, flags, *args, **options)

    monkeypatch.setattr(os, "open", open_read_only)  # File modes would not stop root.
    assert copies_of_cart(run)["n3"] == ("dead", "apple")


@pytest.mark.parametrize(("content", "problem"), [(None, "missing"), (b"junk", "corrupt")])
def test_a_damaged_sstable_is_named(
    run: Command, copy: Path, content: bytes | None, problem: str
) -> None:
    [table] = (copy / "nodes/n3/sstables").iterdir()
    table.unlink()
    if content is not None:
        table.write_bytes(content)
    outcome = run("inspect", "--node", "n3", "-o", "json")
    assert outcome.code == 3 and f"{table.name} is {problem}" in outcome.error["message"]
    assert "inspect" in outcome.error["hint"], "the hint must not repair the evidence"


def fail_to_copy(source: Path, target: Path) -> None:
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(source), None, str(target))


def fail_to_checkpoint(*_: object) -> None:
    error = sqlite3.OperationalError("database or disk is full")
    error.sqlite_errorcode = sqlite3.SQLITE_FULL
    raise error


@pytest.mark.parametrize(
    ("name", "failure"), [("copyfile", fail_to_copy), ("Database", fail_to_checkpoint)]
)
def test_a_full_temporary_directory_is_not_blamed_on_the_node(
    run: Command, monkeypatch: pytest.MonkeyPatch, name: str, failure: object
) -> None:
    monkeypatch.setattr(offline_store, name, failure)
    for words in (["--node", "n3"], ["never"]):
        outcome = run("inspect", *words)
        assert outcome.code == 3 and "TMPDIR" in outcome.stderr
        assert "unreadable" not in outcome.text + outcome.stderr


@pytest.mark.ci
@pytest.mark.usefixtures("run")
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_signal_leaves_no_copy_of_the_database(number: signal.Signals, tmp_path: Path) -> None:
    command = [sys.executable, "-c", SIGNAL_DURING_COPY, str(number.value)]
    process = subprocess.run(command, env={**os.environ, "TMPDIR": str(tmp_path)}, check=False)
    assert (process.returncode, list(tmp_path.glob("kvctl-inspect-*"))) == (-number, [])


@pytest.mark.ci
def test_the_records_of_a_killed_node_expire_by_the_cluster_time(monkeypatch) -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        with cluster.client() as client:
            client.put("session", "v", ttl_s=1800, w=3)
        cluster.kill("n3")
        in_an_hour = SimpleNamespace(time_ns=lambda: time.time_ns() + 3600 * 10**9)
        monkeypatch.setattr("kvctl.cluster.monitoring.offline_nodes.time", in_an_hour)
        listing = command_for(cluster, monkeypatch)("inspect", "--node", "n3", terminal=True).text
        assert ("(TTL " in listing, "expired" in listing) == (True, False)
