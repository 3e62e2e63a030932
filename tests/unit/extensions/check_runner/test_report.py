"""Tests that the report is self-contained and shows the verdict, then every violation."""

import random
import re
from pathlib import Path

import msgspec
import pytest

from kvctl.extensions.check import History, check
from kvctl.extensions.check.history.operation import NEMESIS
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.check.verdict import summary_lines
from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.schemas.history import HistoryLine, LineType
from tests.unit.extensions.check.history_builder import (
    SingleCopyStore,
    followed_by,
    make_history,
    sequential,
)

pytest.importorskip("matplotlib", reason="kvctl[report] is not installed")

from kvctl.extensions.check_runner.report import plots
from kvctl.extensions.check_runner.report.html import render_report
from kvctl.extensions.check_runner.report.plots import plot_run
from kvctl.extensions.check_runner.report.violation_timeline import draw_violation

pytestmark = pytest.mark.slow  # matplotlib takes a second to load


@pytest.fixture(scope="module")
def history() -> History:
    correct = SingleCopyStore(random.Random(3), "register").run(60)
    return followed_by(correct, *sequential("x write <old> | x write new | y read <old>"))


def test_report_is_self_contained_and_shows_the_verdict_and_violations(
    history: History,
) -> None:
    verdict = check(history, "register", promised=["recency"])
    page = render_report(history, verdict, title="a <title>", commands=("kvctl check --seed 1",))
    assert "a &lt;title&gt;" in page
    assert page.index('<h1 class="invalid">') < page.index("<svg")
    violated = sum(finding.violated for finding in verdict.findings)
    assert page.count("<svg") == 1 + violated
    assert "kvctl check --seed 1" in page
    assert not re.search(r"<(script|link|img|iframe|object)\b", page, re.I)
    assert not re.search(r"""\b(src|href)\s*=(?!["']?#)""", page, re.I)
    assert not re.search(r"@import|url\((?!#)", page)


@pytest.mark.long
def test_the_page_explains_a_violation_that_does_not_affect_the_verdict() -> None:
    stale = make_history(*sequential("0 write a | 1 read -"))
    tolerant, strict = (
        render_report(stale, check(stale, "register", promised=promised), title="", commands=())
        for promised in (["recency"], ["recency", "linearizability"])
    )
    assert "Violations of linearizability do not affect the verdict" in tolerant
    assert '<td class="quiet">invalid (not required)</td>' in tolerant
    assert "affect the verdict" not in strict
    assert "not required" not in strict


@pytest.mark.ci
def test_diagram_shows_the_replicas_of_each_operation() -> None:
    """Only the SVG's labels are checked. The arrows need visual inspection."""
    routes = {1: ("n4", ("n4", "n5")), 3: ("n1", ("n1", "n2"))}
    stale = make_history(*sequential("0 write a | 1 read -"))
    lines = [
        msgspec.structs.replace(line, node=routes[line.index][0], replicas=routes[line.index][1])
        if line.index in routes
        else line
        for line in stale.lines
    ]
    for history, expected in ((History(lines), ["n1", "n2", "n4", "n5"]), (stale, [])):
        verdict = check(history, "register", promised=["recency"])
        svg = draw_violation(history, verdict.violations[0])
        assert re.findall(r">(n\d)<", svg) == expected


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.usefixtures("no_earlier_garbage")
@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("value", ["$a_b_c$", "$5-$6", "日本"])
def test_diagram_shows_values_literally(value: str) -> None:
    history = make_history(*sequential(f"0 read {value}"))
    assert f">read {value}<" in draw_violation(history, check(history, "register").violations[0])


def test_plot_shows_the_name_of_a_fault_literally() -> None:
    fault = HistoryLine(
        index=0,
        time=0,
        process=NEMESIS,
        type=LineType.INFO,
        f="$x^$",
        key=None,
        value={"id": 1, "what": ""},
    )
    assert ">$x^$<" in plot_run(followed_by(History([fault]), *sequential("0 write a")))


def test_diagram_starts_at_the_violation_rather_than_the_earliest_write() -> None:
    lines = [f"0 {kind} add e{number}" for number in range(9) for kind in ("invoke", "ok")]
    elements = ";".join(f"e{number}" for number in range(8))
    history = make_history(*lines, "1 invoke read -", f"1 ok read [{elements}]")
    verdict = check(history, "set", promised=["recency"])
    assert "starting 0.000 s into the run" in draw_violation(history, verdict.violations[0])
    late = History(
        msgspec.structs.replace(line, time=line.time + 5_000_000_000 * (line.index >= 16))
        for line in history.lines
    )
    verdict = check(late, "set", promised=["recency"])
    assert "starting 5.000 s into the run" in draw_violation(late, verdict.violations[0])


@pytest.mark.long
def test_report_size_is_bounded_for_many_rejected_operations(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(plots, "DOTS_MAX", 100)
    rejected = ("0 invoke write a", "0 fail write a")
    sizes = [len(plot_run(make_history(*rejected * number))) for number in (100, 1_000)]
    assert sizes[1] < 2 * sizes[0]


@pytest.mark.ci
def test_empty_history_has_a_report() -> None:
    verdict = check(History([]), "register", promised=["recency"])
    assert "The history contains no operations." in render_report(
        History([]), verdict, title="", commands=()
    )


def test_summary_counts_only_violations_of_required_guarantees() -> None:
    history = make_history(*sequential("0 write a | 0 read - | 0 read - | 0 read - | 0 read -"))
    lines = list(summary_lines(check(history, "register", promised="recency")))
    assert lines[-1] == "violations not shown: 1"


def test_summary_starts_with_the_verdict_and_lists_further_violations(
    history: History,
) -> None:
    verdict = check(history, "register", promised=["recency", "linearizability"])
    lines = list(summary_lines(verdict))
    assert lines[0] == f"invalid: {verdict.why}"
    assert lines[1].startswith("operations: ")
    assert lines[3].startswith("another linearizability violation: these operations cannot")


@pytest.mark.ci
def test_a_saved_report_shows_the_faults_even_if_one_never_ended(tmp_path: Path) -> None:
    recorder = HistoryRecorder()
    for number, kind, phase in ((0, "kill", "begin"), (0, "kill", "end"), (1, "pause", "begin")):
        value = {"id": number, "what": "n1", "phase": phase, "hits": 1}
        recorder.record(NEMESIS, LineType.INFO, kind, None, value)
    for line_type in (LineType.INVOKE, LineType.OK):
        recorder.record(0, line_type, "write", "k", "a")
    history, directory = History(recorder.lines), RunDirectory(tmp_path)
    assert directory.write_verdict(history, check(history, "register"), title="", commands=())
    plot = directory.report_path.read_text(encoding="utf-8").partition("<svg")[2]
    assert {"kill", "pause"} <= set(re.findall(r">(\w+)</text>", plot))
