"""Tests for the options, output and exit code of `kvctl bench --compare`."""

import re
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import jsonschema
import pytest
from msgspec.structs import replace

from kvctl.bench.comparison import Comparison
from kvctl.bench.meter import Measurement
from kvctl.bench.runner import aggregate
from kvctl.bench.workload import WorkloadOptions
from kvctl.cli.commands import bench
from kvctl.cli.commands.schema import build_schema
from kvctl.cli.render.quorum_comparison import describe_finding
from kvctl.health.quorum_costs import compare_quorums
from kvctl.health.request_model import RequestModel
from kvctl.schemas.reports import ComparedQuorum, ComparedRequests
from tests.cli.cli_run import Command
from tests.support.faulty_store import FaultyStore, faulty_store, plain_config
from tests.unit.bench.test_comparison import ONE, SLOPPY, STRICT

FINE = ComparedRequests(requests=200, succeeded=1.0, p50_ms=2.04, p99_ms=120.4)
NONE = ComparedRequests(requests=0, succeeded=None, p50_ms=None, p99_ms=None)
ROW = ComparedQuorum(predicted=SLOPPY, get=FINE, put=FINE, probes=200, stale=0.0, wrong=0)
STALE = replace(ROW, predicted=ONE, stale=0.4)
ALL = replace(ROW, predicted=replace(STRICT, r=1, w=3))
SERVED = "R=2 W=2 sloppy (current) served every request and had no stale reads"


@pytest.fixture
def cluster(home: Path) -> Iterator[FaultyStore]:
    with faulty_store(home, plain_config(5)) as store:
        yield store


def measure_as(monkeypatch: pytest.MonkeyPatch, row: ComparedQuorum = ROW, **end: object) -> None:
    """Give every setting the measurements of `row`, without running a benchmark."""

    def run_comparison(_: object, model: RequestModel, __: object) -> Comparison:
        rows = (replace(row, predicted=setting) for setting in compare_quorums(model, model))
        return Comparison(0xAB, tuple(rows), **end)

    monkeypatch.setattr(bench, "run_comparison", run_comparison)


@pytest.mark.parametrize(
    ("rows", "finding"),
    [
        ([ROW, ALL], f"{SERVED}."),
        ([ROW, replace(ALL, put=replace(FINE, p50_ms=11))], f"{SERVED}."),
        (
            [replace(row, put=replace(FINE, p50_ms=ms)) for row, ms in [(ROW, 40), (ALL, 70)]],
            f"{SERVED}.",
        ),
        (
            [ROW, STALE, replace(ALL, put=replace(FINE, p50_ms=104))],
            f"{SERVED}, while R=1 W=1 strict had 40% stale reads and the median put took from "
            "2.0 ms (R=2 W=2 sloppy) to 104 ms (R=1 W=3 strict).",
        ),
        (
            [
                replace(ROW, predicted=replace(SLOPPY, get=0.7), stale=None),
                replace(ALL, put=replace(FINE, succeeded=0.1, p50_ms=104)),
            ],
            "R=2 W=2 sloppy (current) served every new key, while R=1 W=3 strict failed 90% of "
            "puts.",
        ),
        (
            [replace(STALE, get=replace(FINE, succeeded=0.5), put=replace(FINE, succeeded=0)), ROW],
            "R=1 W=1 strict (current) failed 50% of gets and 100% of puts and had 40% stale reads.",
        ),
        ([replace(ROW, get=NONE)], "The run ended before the current settings were measured."),
    ],
)
def test_the_finding_states_only_what_was_measured(
    rows: list[ComparedQuorum], finding: str
) -> None:
    assert describe_finding(rows) == finding


@pytest.mark.slow
def test_the_output_fits_a_screen_and_predicts_older_keys_only_after_a_fault(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, cluster: FaultyStore
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    measure_as(monkeypatch, removed=800)
    healthy = kvctl("bench", "--compare", terminal=True)
    assert " ".join(healthy.text.split()).startswith(SERVED)
    assert "OLDER" not in healthy.text + healthy.stderr and "worst case" in healthy.stderr
    assert kvctl("bench", "--compare").text.splitlines()[0].split("\t") == [
        *("current", "2", "2", "sloppy", "100%", "2.0", "120", "100%", "2.0", "120", "0%", "100%")
    ]
    assert "\nfast-read\t1\t3\t" in kvctl("bench", "--compare").text

    cluster.inject("kill", "n1", "n2")
    outcome = kvctl("bench", "--compare", terminal=True, typed=b"\n")
    lines = re.sub(r"\x1b\[\d*[A-Za-z]", "", outcome.text + outcome.stderr).splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    assert "read one, write all" in outcome.text and "OLDER is the predicted" in outcome.stderr
    assert "deleted 800 benchmark keys" in lines[-1]


@pytest.mark.slow
@pytest.mark.parametrize(("wrong", "code"), [(0, 0), (1, 1)])
def test_only_a_wrong_response_is_an_error(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, cluster: FaultyStore, wrong: int, code: int
) -> None:
    measure_as(monkeypatch, replace(STALE, put=replace(FINE, succeeded=0.0), wrong=wrong))
    outcome = kvctl("bench", "--compare", "--time", "1s", "--timeout", "2s", "-o", "json")
    assert (outcome.code, "8 responses were incorrect" in outcome.stderr) == (code, bool(wrong))
    jsonschema.validate(outcome.document, build_schema("bench-compare"))


@pytest.mark.slow
def test_an_interrupted_run_says_how_to_delete_its_keys(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, cluster: FaultyStore
) -> None:
    measure_as(monkeypatch, replace(ROW, get=NONE, put=NONE, stale=None), interrupted=True)
    outcome = kvctl("bench", "--compare")
    assert outcome.code == 130 and "\t-\t-\t-\t-\t-\t-\t-\t" in outcome.text
    assert "`kvctl bench --cleanup --run-id ab`" in outcome.stderr


@pytest.mark.parametrize("option", ["-r 1", "--workload get", "--cleanup", "--target redis://h"])
def test_an_option_that_would_be_ignored_is_rejected(kvctl: Command, option: str) -> None:
    flag, *value = option.split()
    outcome = kvctl("bench", "--compare", flag, *value)
    assert outcome.code == 2 and f"cannot be used with {flag}" in outcome.stderr


@pytest.mark.slow
def test_linearizable_keys_have_no_quorums_to_compare(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, home: Path
) -> None:
    monkeypatch.setattr(bench, "run_comparison", Mock(side_effect=AssertionError))
    with faulty_store(home, plain_config(3, linearizable=("",))):
        outcome = kvctl("bench", "--compare")
    assert outcome.code == 2 and "are linearizable" in outcome.stderr


@pytest.mark.slow
@pytest.mark.parametrize(("options", "has_note"), [("", False), ("-w 1", True), ("-r 1", True)])
def test_a_plain_benchmark_says_that_it_rarely_sees_stale_reads(
    kvctl: Command,
    monkeypatch: pytest.MonkeyPatch,
    cluster: FaultyStore,
    options: str,
    has_note: bool,
) -> None:
    report = aggregate(WorkloadOptions(), [Measurement()])
    monkeypatch.setattr(bench, "run_bench", Mock(return_value=report))
    outcome = kvctl("bench", *options.split(), terminal=True)
    assert ("--compare" in outcome.stderr) == has_note
