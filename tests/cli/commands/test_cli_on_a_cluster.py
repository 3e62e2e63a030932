"""CLI tests against real nodes, for behavior that the manual's examples do not cover."""

import json
import random
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import pytest

from kvctl.api import Cluster
from kvctl.bench import runner
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.support.full_disk import FULL_DEVICE, needs_full_device
from tests.support.waiting import DEADLINE_S, wait_until

KVCTL = (sys.executable, "-m", "kvctl")


@pytest.fixture(autouse=True)
def cluster(three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """The cluster that commands use by default. Tests must leave all of its nodes running."""
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    return three_nodes


def test_any_bytes_round_trip_through_pipes() -> None:
    value = bytes(range(256)) * 100
    subprocess.run([*KVCTL, "put", "bytes", "-"], input=value, check=True)
    got = subprocess.run([*KVCTL, "get", "bytes"], capture_output=True, check=True)
    assert (got.stdout, got.stderr) == (value, b"")


def test_trace_contains_spans_from_every_participant(kvctl: Command, tmp_path: Path) -> None:
    file = tmp_path / "traces.jsonl"
    started_ns = time.time_ns()
    assert kvctl("put", "traced", "x", "--trace", str(file)).code == 0
    assert kvctl("get", "traced", "traced", "--trace", str(file)).text.count("x") == 2
    traces = [spans_by_name(json.loads(line)) for line in file.read_text().splitlines()]
    assert [sorted(spans) for spans in traces] == [
        ["commit", "coordinate put", "put", "store copy"],
        ["coordinate get", "get", "read copy"],
        ["coordinate get", "get", "read copy"],
    ]
    put, get, _ = traces
    assert [len(put[name]) for name in ("commit", "store copy")] == [3, 2]
    assert len(get["read copy"]) == 2
    for (root,), (coordinated,) in (
        (put["put"], put["coordinate put"]),
        (get["get"], get["coordinate get"]),
    ):
        assert coordinated["parentSpanId"] == root["spanId"]
        # A node's span starts with its turn, maybe before the request, but ends before the reply.
        # If the host's clock was set after boot, older processes may be off by a few milliseconds.
        assert int(coordinated["endTimeUnixNano"]) < int(root["endTimeUnixNano"]) + 5_000_000
    for span in (span for spans in traces for found in spans.values() for span in found):
        assert re.fullmatch("[0-9a-f]{32}", span["traceId"])
        assert re.fullmatch("[0-9a-f]{16}", span["spanId"])
        assert duration_ns(span) > 0
        assert started_ns - 1e9 < int(span["startTimeUnixNano"]) < time.time_ns() + 1e9


def spans_by_name(request: dict[str, Any]) -> dict[str, list[dict[str, Any]]]:
    """Group the spans of an `ExportTraceServiceRequest` by name."""
    found: dict[str, list[dict[str, Any]]] = {}
    for resource in request["resourceSpans"]:
        for span in resource["scopeSpans"][0]["spans"]:
            found.setdefault(span["name"], []).append(span)
    return found


def duration_ns(span: dict[str, Any]) -> int:
    return int(span["endTimeUnixNano"]) - int(span["startTimeUnixNano"])


@needs_full_device
def test_trace_write_failure_does_not_hide_the_request_outcome(
    kvctl: Command, tmp_path: Path
) -> None:
    outcome = kvctl("put", "untraced", "x", "--trace", str(FULL_DEVICE))
    assert outcome.code == 74 and "the request succeeded, but its trace" in outcome.stderr
    assert kvctl("put", "untraced", "y", "-w", "9", "--trace", str(FULL_DEVICE)).code == 2
    for file, code in ((tmp_path / "no" / "file", 74), ("-", 2)):
        assert kvctl("put", "untraced", "y", "--trace", str(file)).code == code
    assert kvctl("get", "untraced").text == "x", "the other puts should not have been sent"


def test_a_dump_loads_into_another_prefix_with_all_bytes_and_siblings(kvctl: Command) -> None:
    kvctl("put", "src:1", "-", stdin=b"\x00\xff\n")
    for value in "ab":
        kvctl("put", "src:2", value, "--blind")
    dumped = kvctl("dump", "src:").stdout
    loaded = kvctl("load", stdin=dumped.replace(b'"src:', b'"dst:'))
    assert loaded.code == 0, loaded.stderr
    lines = {line["key"]: line for line in kvctl("dump", "dst:").lines}
    assert lines["dst:1"] == {"key": "dst:1", "value": "AP8K", "enc": "base64"}
    assert sorted(sibling["value"] for sibling in lines["dst:2"]["siblings"]) == ["a", "b"]


def test_dry_run_treats_total_packet_loss_as_a_cut_link(kvctl: Command) -> None:
    predictions = []
    for effect in ("--drop", "--loss=100%"):
        kvctl("link", "n2<>n3", effect)
        predictions.append(kvctl("isolate", "n1", "--dry-run", "-o", "json").document["sides"])
        kvctl("heal")
    assert len(predictions[0]) == 3
    assert predictions[1] == predictions[0]


def test_hold_and_release_are_confirmed_without_pending_hints(kvctl: Command) -> None:
    held, released = (
        kvctl("hints", action, "-o", "table").stderr for action in ("hold", "release")
    )
    assert (
        held == "no pending hints\npaused hint delivery; run `kvctl hints release` to resume it\n"
    )
    assert released.endswith("resumed hint delivery\n")


def test_a_key_is_not_found_until_it_has_a_value_to_delete(kvctl: Command) -> None:
    for _ in range(2):
        assert "not found" in kvctl("del", "ghost", "-o", "table").stderr
    kvctl("put", "ghost", "x")
    history = kvctl("why", "ghost", "-o", "table")
    assert "= x" in history.text and "may hold" not in history.text
    assert kvctl("del", "ghost", "-o", "table").stderr.startswith("deleted ghost")


def test_commands_report_a_dead_node(kvctl: Command) -> None:
    kvctl("kill", "n2")
    try:
        assert kvctl("put", "during", "x", "-o", "json").document["degraded"] is True
        assert kvctl("put", "during", "y", "-w", "3", "-o", "json").error["kind"] == "unavailable"
        assert kvctl("get", "during", "--via", "n2").code == 5
        assert "no response from n2" in kvctl("where", "during", "-o", "table").stderr
        assert kvctl("where", "during").stderr == ""
        assert "n2 is a node; run `kvctl gossip --explain`" in kvctl("why", "n2").stderr
        assert kvctl("wait", "noticed").code == 0
        assert "hint: run `kvctl gossip --explain`" in kvctl("gossip", "-o", "table").stderr
    finally:
        kvctl("start", "n2")


@pytest.mark.long
def test_echo_baseline_is_no_longer_than_a_short_benchmark(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runner, "measure_echo", echo := Mock(wraps=runner.measure_echo))
    measured = kvctl("bench", "--keys", "200", "--time", "200ms", "--yardstick", "-o", "json")
    assert measured.document["echo_per_s"] > 0
    assert echo.call_args_list == [call(0.05)] * 2  # Before and after, at two depths each.


def test_benchmark_reports_results_when_cleanup_fails(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(runner, "remove_keys", Mock(side_effect=UnavailableError("too few.")))
        measured = kvctl("bench", "--keys", "2", "--time", "50ms", "-o", "json")
    assert (measured.code, json.loads(measured.stdout)["cleanup_error"]) == (0, "too few.")

    # The suggested command must spare the keys of another run.
    assert kvctl("bench", "--keys", "4", "--time", "50ms", "--keep").code == 0
    [suggested] = re.findall(r"`kvctl (bench --cleanup.*?)`", measured.stderr)
    assert kvctl(*suggested.split()).document == {"removed": 2}
    assert int(kvctl("bench", "--cleanup").text) == 4


@pytest.mark.long
def test_benchmark_removes_its_keys_and_reports_partial_results_when_interrupted(
    kvctl: Command,
) -> None:
    measure = ("bench", "--keys", "200", "-o", "json", "--time")
    assert kvctl(*measure, "200ms").document["in_flight"] == 100  # At most one request per key.
    assert kvctl("scan", "bench/", "--keys-only").text == ""
    process = subprocess.Popen(
        [*KVCTL, *measure, "1m"], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    wait_until(lambda: kvctl("scan", "bench/", "--keys-only", "--limit", "1").text)
    process.send_signal(signal.SIGINT)
    out, err = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == -signal.SIGINT
    assert json.loads(out)["errors"] == 0
    assert b"kvctl bench --cleanup" in err
    assert int(kvctl("bench", "--cleanup").text) == 200


@pytest.mark.ci
def test_backup_prints_plain_numbers_in_a_pipe(kvctl: Command, tmp_path: Path) -> None:
    kvctl("put", "large", random.Random(0).randbytes(1500).hex())
    _, *counts = kvctl("backup", str(tmp_path / "piped")).text.split("\t")
    assert max(map(int, counts)) > 1200
    assert "," in kvctl("backup", str(tmp_path / "shown"), terminal=True).text
    kvctl("del", "large")
