"""Tests for `kvctl logs` and `kvctl events`: merging, filtering and following across rotation."""

import gc
import time
import warnings
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from kvctl.cli import log_reader
from kvctl.paths import ClusterDirectory, open_cluster
from kvctl.processes import logs as node_files
from kvctl.processes.log_tail import LogTail
from kvctl_node.config import NodeSpec, QuorumConfig
from kvctl_node.runtime.logs.rotating_file import RotatingFile
from tests.cli.cli_run import Command
from tests.cli.stopped_cluster import make_cluster
from tests.support.events import typed_event


def event_line(at: int, node: str, kind: str, **fields: object) -> bytes:
    return typed_event(at, node, 1, at, kind, fields).to_line() + b"\n"


@pytest.fixture
def nodes(shop: ClusterDirectory) -> Path:
    """The parent of a cluster's empty node directories."""
    for name in shop.load().names:
        shop.node(name).mkdir(parents=True)
    return shop.path / "nodes"


def test_events_of_several_nodes_are_merged_by_time_and_filtered(
    nodes: Path, kvctl: Command
) -> None:
    (nodes / "n1" / "events.jsonl.1").write_bytes(event_line(10, "n1", "copy_lost", key="k"))
    (nodes / "n1" / "events.jsonl").write_bytes(event_line(30, "n1", "member_down", keys=["other"]))
    (nodes / "n2" / "events.jsonl").write_bytes(
        event_line(20, "n2", "sibling_created", key="k") + b'{"torn":'
    )

    def kinds(*arguments: str) -> list[str]:
        return [line["kind"] for line in kvctl("events", "-o", "jsonl", *arguments).lines]

    assert kinds() == ["copy_lost", "sibling_created", "member_down"]
    assert (
        kvctl("events").text.splitlines()[0].endswith("n1  copy_lost  key=k reason= actor_epoch=0")
    )
    assert kinds("--key", "k") == ["copy_lost", "sibling_created"]
    assert kinds("--node", "n2") == ["sibling_created"]
    assert kinds("--kind", "member_down,sibling_created") == ["sibling_created", "member_down"]
    assert kinds("-n", "1") == ["member_down"]
    assert kinds("--key", "other") == []
    assert kinds("--key", "nobody's") == []
    assert kvctl("events", "--node", "n9").code == 2
    assert kvctl("events", "--key", "").code == 2  # Such as an unset shell variable.


def test_terminal_hides_uneventful_background_exchanges_unless_requested(
    nodes: Path, kvctl: Command
) -> None:
    rounds = [
        event_line(at, "n1", "merkle_round", trigger=trigger, state=state, peer="n2")
        for at, (trigger, state) in enumerate(
            [("background", "equal"), ("background", "repaired"), ("command", "equal")], 1
        )
    ]
    (nodes / "n1" / "events.jsonl").write_bytes(b"".join(rounds))
    assert kvctl("events", terminal=True).text.count("merkle_round") == 2
    assert len(kvctl("events").text.splitlines()) == 3
    requested = kvctl("events", "--kind", "merkle_round", terminal=True)
    assert requested.text.count("merkle_round") == 3


def test_logs_and_events_use_the_same_time_zone(
    nodes: Path, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    (nodes / "n1" / "node.log").write_text("2026-01-01T00:00:01.250Z started\n  and more\n")
    (nodes / "n1" / "events.jsonl").write_bytes(event_line(1_767_225_601_250, "n1", "node_started"))
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "IST-5:30")
        time.tzset()
        first, second = kvctl("logs").text.splitlines()
        assert first == "n1  2026-01-01T05:30:01.250+05:30 started"
        assert second == "n1    and more"
        assert kvctl("events").text.startswith("2026-01-01 05:30:01.250  n1  node_started")
        assert kvctl("logs", "-o", "json").lines[0]["at"] == "2026-01-01T00:00:01.250Z"
    time.tzset()


def test_follow_picks_up_new_nodes_and_stops_when_the_cluster_is_deleted(
    nodes: Path, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, config = open_cluster()

    def join() -> None:
        joined = (*config.nodes, NodeSpec("n6"))
        directory.save(msgspec.structs.replace(config, nodes=joined))
        (nodes / "n6").mkdir()
        (nodes / "n6" / "node.log").write_text("2026-01-01T00:00:02.000Z n6 serves\n")

    steps = iter((join, lambda: None, directory.remove))
    monkeypatch.setattr(node_files, "MEMBERSHIP_POLL_INTERVAL_S", 0.0)
    monkeypatch.setattr(log_reader, "sleep_while_stdout_open", lambda _: next(steps)())
    outcome = kvctl("logs", "-f")
    assert outcome.code == 0
    assert outcome.text.endswith("n6 serves\n")
    assert outcome.stderr == "stopped following because the cluster was deleted\n"


def test_since_filters_by_age(nodes: Path, kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: 1_767_225_700.0)  # 00:01:40 UTC
    stamps = ("00:00:30.000", "00:00:41.500")
    lines = "".join(f"2026-01-01T{stamp}Z at {stamp}\n" for stamp in stamps)
    (nodes / "n1" / "node.log").write_text(lines)
    events = [event_line(at, "n1", "node_started") for at in (1_767_225_630_000, 1_767_225_641_500)]
    (nodes / "n1" / "events.jsonl").write_bytes(b"".join(events))
    for command in ("logs", "events"):
        assert len(kvctl(command, "--since", "1m").text.splitlines()) == 1, command
        assert len(kvctl(command, "--since", "2m").text.splitlines()) == 2, command
        assert kvctl(command, "--since", "soon").code == 2


@pytest.mark.usefixtures("no_earlier_garbage")
@pytest.mark.parametrize(
    "command", [("events",), ("timeline",), ("logs", "--tail", "1"), ("why", "k")]
)
def test_no_file_is_left_open(
    command: tuple[str, ...], nodes: Path, kvctl: Command, recwarn: pytest.WarningsRecorder
) -> None:
    (nodes / "n1" / "events.jsonl").write_bytes(event_line(10, "n1", "copy_lost", key="k"))
    (nodes / "n1" / "node.log").write_text("2026-01-01T00:00:01.250Z started\n")
    warnings.simplefilter("always")
    kvctl(*command)
    gc.collect()
    assert [
        str(warning.message) for warning in recwarn if warning.category is ResourceWarning
    ] == []


def test_data_center_selector_matches_all_its_nodes(kvctl: Command) -> None:
    cluster = make_cluster("far", QuorumConfig(5, 3, 3), dc="aaabb")
    for name in ("n3", "n4", "n5"):
        directory = cluster.node(name)
        directory.mkdir(parents=True)
        (directory / "events.jsonl").write_bytes(event_line(int(name[1]), name, "member_down"))
    lines = kvctl("events", "--node", "@b", "-o", "jsonl").lines
    assert [line["node"] for line in lines] == ["n4", "n5"]


def test_log_lines_are_merged_and_a_continuation_stays_with_its_line(
    nodes: Path, kvctl: Command
) -> None:
    (nodes / "n1" / "node.log").write_text(
        "2026-01-01T00:00:01.000Z ERROR node: broke\n  because\n2026-01-01T00:00:03.000Z INFO x\n"
    )
    (nodes / "n2" / "node.log").write_text("2026-01-01T00:00:02.000Z INFO node: y\n")
    assert [line.split("  ", 1)[1] for line in kvctl("logs").text.splitlines()] == [
        "2026-01-01T00:00:01.000Z ERROR node: broke",
        "  because",
        "2026-01-01T00:00:02.000Z INFO node: y",
        "2026-01-01T00:00:03.000Z INFO x",
    ]
    assert kvctl("logs", "n2", "-o", "json").document == {
        "node": "n2",
        "at": "2026-01-01T00:00:02.000Z",
        "line": "2026-01-01T00:00:02.000Z INFO node: y",
    }


def test_follow_prints_new_events_until_interrupted(
    nodes: Path, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = nodes / "n1" / "events.jsonl"
    path.write_bytes(event_line(10, "n1", "old"))
    steps = iter((event_line(20, "n1", "new"), event_line(30, "n1", "newer")))

    def append_next_event(seconds: float) -> None:
        following = next(steps, None)
        if following is None:
            raise KeyboardInterrupt
        with path.open("ab") as file:
            file.write(following)

    monkeypatch.setattr(log_reader, "sleep_while_stdout_open", append_next_event)
    outcome = kvctl("events", "-f", "--tail", "0", "-o", "jsonl")
    assert outcome.code == 130
    assert [line["kind"] for line in outcome.lines] == ["new", "newer"]


def test_tail_neither_loses_nor_repeats_lines_across_rotations(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    file = RotatingFile(path, bytes_max=50, files_kept=3)
    reader = LogTail(path)
    seen: list[bytes] = []
    for number in range(60):
        file.append(b"line %04d\n" % number)
        if number % 7 == 0:
            seen += reader.new_lines()
    seen += reader.new_lines()
    assert seen == [b"line %04d" % number for number in range(60)]
    file.close()
    reader.close()


def test_tail_that_falls_behind_resumes_at_the_oldest_remaining_file(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    file = RotatingFile(path, bytes_max=20, files_kept=2)
    reader = LogTail(path)
    file.append(b"line 0\n")
    assert list(reader.new_lines()) == [b"line 0"]
    for number in range(1, 20):
        file.append(b"line %02d\n" % number)
    rest_of_its_file, *later = reader.new_lines()
    assert rest_of_its_file == b"line 01"
    assert later == [b"line %02d" % number for number in range(20 - len(later), 20)]
    assert len(later) >= 4
    file.close()
    reader.close()


def test_tail_withholds_an_incomplete_line(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    path.write_bytes(b"whole\nhal")
    reader = LogTail(path)
    assert list(reader.new_lines()) == [b"whole"]
    with path.open("ab") as file:
        file.write(b"f\n")
    assert list(reader.new_lines()) == [b"half"]
    reader.close()


def test_tail_reads_a_recreated_file_from_the_start(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    path.write_bytes(b"before, and long\n")
    reader = LogTail(path)
    assert list(reader.new_lines()) == [b"before, and long"]
    path.unlink()
    assert list(reader.new_lines()) == []
    path.write_bytes(b"after\n")
    assert list(reader.new_lines()) == [b"after"]
    reader.close()


def test_tail_reads_a_truncated_file_from_the_start(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    path.write_bytes(b"before, and long\nhal")
    reader = LogTail(path)
    assert list(reader.new_lines()) == [b"before, and long"]
    path.write_bytes(b"after\n")
    assert list(reader.new_lines()) == [b"after"]
    reader.close()


@pytest.mark.parametrize(("days", "is_dated"), [(0, False), (2, True)])
def test_events_that_span_days_have_dates(
    nodes: Path, kvctl: Command, monkeypatch: pytest.MonkeyPatch, days: int, is_dated: bool
) -> None:
    now_ms = 1_700_000_000_000
    monkeypatch.setattr(
        "kvctl.cli.commands.events.time", SimpleNamespace(time=lambda: now_ms / 1000)
    )
    times_ms = (now_ms - days * 86_400_000 - 1, now_ms)
    log = b"".join(event_line(at_ms, "n1", "gain_started") for at_ms in times_ms)
    (nodes / "n1" / "events.jsonl").write_bytes(log)
    assert [line.startswith("2023-11-") for line in kvctl("events").text.splitlines()] == [
        is_dated
    ] * 2


def test_the_history_of_a_key_has_dates_after_the_first_day(nodes: Path, kvctl: Command) -> None:
    (nodes / "n1" / "events.jsonl").write_bytes(
        event_line(1_700_000_000_000, "n1", "copy_lost", key="k")
    )
    first = kvctl("why", "k").text.splitlines()[-1]
    assert first.startswith("2023-11-") and first.index("n1 discarded") == 25
