"""Tests for the node process: startup, shutdown, exit codes and error reports."""

import errno
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl_node import server
from kvctl_node.config import ClusterConfig
from kvctl_node.config.loader import encode_config
from kvctl_node.core.node import Node
from kvctl_node.errors import StorageError, StorageFullError
from kvctl_node.membership.identity import ACTOR_EPOCH_GAP
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientStatus, StatusDone
from kvctl_node.runtime.send_marker import SendMarker
from kvctl_node.server import main
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.offline_identity import read_metadata
from tests.support.waiting import DEADLINE_S
from tests.unit.node.runtime.runtime_fixtures import (
    connect_client,
    make_config,
    make_keys,
    turn_until,
)

NONCE = "5eed"


class Home:
    """The directory of a single-node cluster that is configured but not running."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.config: ClusterConfig = make_config(("n1",))
        self.keys = make_keys(directory, ("n1",))
        self.node = directory / "nodes" / "n1"
        self.write(encode_config(self.config))

    def write(self, document: bytes) -> None:
        (self.directory / "cluster.json").write_bytes(document)

    def arguments(self, *more: str, name: str = "n1") -> list[str]:
        return ["--directory", str(self.directory), "--name", name, "--nonce", NONCE, *more]

    def exit_record(self) -> dict[str, object]:
        return json.loads((self.node / "exit.json").read_bytes())


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path)


def run_until_failure(home: Home, capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    """Run a node that is expected to fail, and return its exit code and stderr."""
    code = main(home.arguments())
    error = capsys.readouterr().err
    assert error.startswith("node n1: ")
    return code, error


def expect_running(process: subprocess.Popen[str]) -> None:
    assert process.poll() is None, f"ended with {process.returncode}"


def stop_at_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make an in-process node receive SIGTERM as soon as it starts."""
    start = Node.start

    def start_and_stop(self: Node, now: Instant) -> None:
        start(self, now)
        os.kill(os.getpid(), signal.SIGTERM)

    monkeypatch.setattr(Node, "start", start_and_stop)


@pytest.mark.parametrize(
    ("harm", "code", "words"),
    [
        (lambda home: home.write(b"{"), 2, "is not a valid configuration"),
        (lambda home: (home.keys / "n1.key").chmod(0o644), 2, "hint: run `chmod 600"),
        (lambda home: (home.directory / "nodes").write_text(""), 73, "cannot create data"),
    ],
    ids=["configuration", "exposed key", "directory"],
)
def test_setup_error_exits_with_message_and_code(
    home: Home,
    capsys: pytest.CaptureFixture[str],
    harm: Callable[[Home], object],
    code: int,
    words: str,
) -> None:
    harm(home)
    exit_code, error = run_until_failure(home, capsys)
    assert exit_code == code
    assert words in error
    assert "Traceback" not in error


def test_unknown_node_exits_with_2_and_creates_nothing(
    home: Home, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(home.arguments(name="n9")) == 2
    assert "unknown node 'n9'" in capsys.readouterr().err
    assert not (home.directory / "nodes").exists()


def test_locked_data_directory_exits_with_73(
    home: Home, capsys: pytest.CaptureFixture[str]
) -> None:
    storage = SqliteStorageEngine.open(
        home.node, home.config.storage, partitions=home.config.partitions
    )
    code, error = run_until_failure(home, capsys)
    storage.close()
    assert code == 73
    assert "in use" in error
    record = home.exit_record()
    assert (record["code"], record["kind"], record["nonce"]) == (73, "data_directory", NONCE)
    assert isinstance(record["at_ms"], int)


def test_failed_commit_exits_with_74_and_reports_cause(
    home: Home, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    start, commit = Node.start, SqliteStorageEngine.commit
    started = []

    def fail_after_start(self: SqliteStorageEngine) -> None:
        if started:
            raise StorageFullError("the disk is full.", hint="free some space.")
        commit(self)

    def start_and_fill_disk(self: Node, now: Instant) -> None:
        start(self, now)
        started.append(self)

    monkeypatch.setattr(Node, "start", start_and_fill_disk)
    monkeypatch.setattr(SqliteStorageEngine, "commit", fail_after_start)
    code, error = run_until_failure(home, capsys)
    assert code == 74
    assert error == "node n1: the disk is full.\nhint: free some space.\n"
    record = home.exit_record()
    assert (record["kind"], record["hint"]) == ("disk_full", "free some space.")
    assert "storage failed" in (home.node / "node.log").read_text()


def test_port_in_use_exits_with_75_and_names_port_and_node(
    home: Home, capsys: pytest.CaptureFixture[str]
) -> None:
    port = home.config.node("n1").client_port
    with socket.create_server(("127.0.0.1", port)):
        code, error = run_until_failure(home, capsys)
    assert code == 75
    assert f"port {port} of n1 is in use" in error
    assert home.exit_record()["kind"] == "port_taken"


def test_internal_error_exits_with_70_and_prints_traceback(
    home: Home, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Node, "start", lambda self, now: {}["bug"])
    assert main(home.arguments()) == 70
    error = capsys.readouterr().err
    assert "Traceback" in error
    assert "node n1: n1 exited with an internal error: KeyError: 'bug'" in error
    assert home.exit_record()["code"] == 70


@pytest.mark.slow
def test_startup_removes_previous_exit_record(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_at_start(monkeypatch)
    home.node.mkdir(parents=True)
    (home.node / "exit.json").write_text("{}")
    assert main(home.arguments()) == 0
    assert not (home.node / "exit.json").exists()


@pytest.mark.slow
def test_each_start_exceeds_all_known_generations(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_at_start(monkeypatch)
    assert main(home.arguments()) == 0
    assert main(home.arguments("--known-generation", "40", "--known-actor-epoch", "6")) == 0
    assert main(home.arguments()) == 0
    events = [json.loads(line) for line in (home.node / "events.jsonl").read_text().splitlines()]
    started = [event for event in events if event["kind"] == "node_started"]
    assert [event["generation"] for event in started] == [1, 41, 42]
    epochs = [event["actor_epoch"] for event in started]
    assert epochs[0] == 1
    assert epochs[1] > 6 + ACTOR_EPOCH_GAP, "above any epoch that the disk may have lost"
    assert epochs[2] == epochs[1]


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [False, True], ids=["failed sync", "kill"])
def test_a_failed_sync_retires_the_actors_but_a_kill_does_not(
    home: Home, monkeypatch: pytest.MonkeyPatch, is_killed: bool
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(Node, "start", Mock(side_effect=StorageError("cannot sync the commit log")))
        if is_killed:
            patch.setattr(SendMarker, "remove", Mock())  # A killed process cleans nothing up.
        assert main(home.arguments()) == 74
    stop_at_start(monkeypatch)
    assert main(home.arguments()) == 0
    metadata = read_metadata(home.node)
    assert (int(metadata.get("least_actor_epoch", 0)) > 1) is not is_killed
    assert not metadata.get("rebuilding")


@pytest.mark.ci
@pytest.mark.slow
def test_node_process_serves_requests_and_stops_cleanly_on_sigterm(home: Home) -> None:
    process = subprocess.Popen(
        [sys.executable, "-m", "kvctl_node", *home.arguments()], stderr=subprocess.PIPE, text=True
    )
    client = connect_client(home.config, home.keys, "n1")
    replies: list[StatusDone] = []
    try:
        client.send([ClientStatus(1)])
        turn_until(
            lambda: bool(replies),
            lambda: client.socket.poll(20) or expect_running(process),
            lambda: replies.extend(client.replies() or []),  # type: ignore[arg-type]
        )
        snapshot = replies[0].snapshot
        assert (snapshot.pid, snapshot.nonce) == (process.pid, NONCE)
        assert snapshot.rss_bytes > 1_000_000
        assert snapshot.transport.clients.frames_in == 1
        process.send_signal(signal.SIGTERM)
        _, error = process.communicate(timeout=DEADLINE_S)
        assert (process.returncode, error) == (0, "")
    finally:
        client.close()
        if process.poll() is None:
            process.kill()
            process.wait()
    storage = SqliteStorageEngine.open(
        home.node, home.config.storage, partitions=home.config.partitions
    )
    assert storage.metadata("clean_stop") == b"1"
    storage.close()


def test_exit_record_is_written_on_full_disk(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    """All writes fail, including those to stderr, which is redirected to a file."""
    home.node.mkdir(parents=True, exist_ok=True)
    server._reserve_exit_space(home.node)

    def full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Path, "write_bytes", full)
    with pytest.raises(StorageFullError, match="the disk is full"):
        server._reserve_exit_space(home.directory)
    monkeypatch.setattr("builtins.print", full)
    options = server._parse_arguments(home.arguments())
    error = StorageFullError("The disk is full while committing a turn.", hint="free some space.")
    assert server._report_exit(options, error, 74) == 74
    assert home.exit_record()["message"] == "The disk is full while committing a turn."


@pytest.mark.ci
def test_node_does_not_start_in_a_cluster_that_replaced_its_own(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_at_start(monkeypatch)
    assert main(home.arguments("--cluster-id", "f" * 32)) == 2
    assert not (home.node / "data.sqlite").exists()
