"""Tests for the `kvctl demo` and `kvctl run` commands, and their console transcript."""

import io
import json
import os
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cli.app import main
from kvctl.demos import play
from kvctl.demos.cluster_fixture import ClusterFixture, existing_fixture, temporary_home
from kvctl.demos.command_executor import CommandResult, run_in_process
from kvctl.demos.console_reporter import ConsoleReporter
from kvctl.demos.runner import ScenarioRunner
from kvctl.demos.scenario import Scenario, parse_scenario
from kvctl.demos.transcript import build_transcript
from kvctl.errors import ClusterNotFoundError, ContradictionError
from kvctl.schemas.demos import CheckResult, Result, Verdict
from kvctl.terminal.output import Output, OutputFormat
from kvctl.text.escaping import escape_unprintable
from kvctl_node.shell_quoting import shell_join


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    return tmp_path / "home"


def run(capfdbinary: pytest.CaptureFixture[bytes], *arguments: str) -> tuple[int, str, str]:
    code = main(arguments)
    out, err = capfdbinary.readouterr()
    return code, out.decode(), err.decode()


def test_show_prints_the_scenario_file(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    code, out, _ = run(capfdbinary, "demo", "clocks", "--show")
    assert code == 0
    assert parse_scenario(out, source="shown").title


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("demo nothing", 2),
        ("demo --show", 2),
        ("demo --step", 2),
        ("run nothing.toml", 2),
        ("demo partition -c nowhere", 5),
    ],
)
def test_command_line_errors_are_reported(
    capfdbinary: pytest.CaptureFixture[bytes], line: str, code: int
) -> None:
    exit_code, out, err = run(capfdbinary, *line.split())
    assert (exit_code, out) == (code, "")
    assert err.startswith("error: ")


def test_destructive_or_mismatched_scenario_rejects_an_existing_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = "title='t'\n{}\n[cluster]\nnodes={}\nmode='{}'\n[[step]]\nsay='x'"

    class Directory:
        name = "mine"

    config = parse_scenario(text.format("", 3, "sloppy"), source="s").cluster.to_config()
    monkeypatch.setattr(
        "kvctl.demos.cluster_fixture.open_cluster", lambda name: (Directory, config)
    )
    monkeypatch.setattr("kvctl.cluster.engine.BuiltinEngine.reject_other_releases", lambda _: None)
    compatible = parse_scenario(text.format("keys=['k']", 3, "sloppy"), source="s")
    fixture = existing_fixture(compatible, "mine")
    assert fixture.needs_cleanup
    assert fixture.keys["k"].startswith("k-")
    for head, nodes, mode in (
        ("own_cluster_only=true", 3, "sloppy"),
        ("", 4, "sloppy"),
        ("", 3, "strict"),
        ("", "3\nlinearizable=['lock']", "sloppy"),
    ):
        with pytest.raises(ContradictionError):
            existing_fixture(parse_scenario(text.format(head, nodes, mode), source="s"), "mine")


# ------------------------------------------------------------------ in-process commands


def test_in_process_command_restores_the_standard_streams() -> None:
    before = (sys.stdin, sys.stdout, sys.stderr)
    outcome = run_in_process("nowhere", ["get", "k", "-o", "json"], b"")
    assert (sys.stdin, sys.stdout, sys.stderr) == before
    assert outcome.code == 5
    assert outcome.document(["get", "k", "-o", "json"])["error"]["kind"] == "no_such_cluster"


def test_cluster_is_passed_through_the_environment_to_keep_hints_short(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def echo(arguments: list[str]) -> int:
        sys.stdout.write(f"{os.environ['KVCTL_CLUSTER']} {'mine' in arguments}")
        return 0

    monkeypatch.setattr("kvctl.demos.command_executor.main", echo)
    assert run_in_process("mine", ["get", "k"], b"").stdout == b"mine False"
    assert run_in_process("mine", ["check"], b"").stdout == b"mine True", "or it starts its own"
    assert "KVCTL_CLUSTER" not in os.environ


def test_interrupted_command_interrupts_the_scenario(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvctl.demos.command_executor.main", lambda arguments: 130)
    with pytest.raises(KeyboardInterrupt):
        run_in_process("c", ["ls"], b"")


ONE_ACKED = CommandResult(0, b'{"acked":1}', "")
ASSERTION = "[{claim='two acknowledged', value='acked', equals=2}]"


@pytest.mark.parametrize(
    ("checks", "answer", "exit_code"),
    [
        (f"check={ASSERTION}", ONE_ACKED, 1),
        (f"require={ASSERTION}", ONE_ACKED, 7),
        ("", KeyboardInterrupt(), 130),
    ],
)
def test_failed_scenario_sets_its_exit_code_and_cleans_up(
    checks: str,
    answer: CommandResult | KeyboardInterrupt,
    exit_code: int,
    monkeypatch: pytest.MonkeyPatch,
    capfdbinary: pytest.CaptureFixture[bytes],
    tmp_path: Path,
) -> None:
    execute = Mock(side_effect=[answer, CommandResult(0, b"", "")])
    fixture = Mock(return_value=ClusterFixture("mine", {}, [], needs_cleanup=True))
    monkeypatch.setattr(play, "run_on_cluster", execute)
    monkeypatch.setattr(play, "existing_fixture", fixture)
    file = tmp_path / "mine.toml"
    step = f"[[step]]\nrun='kvctl put a b -o json'\n{checks}"
    file.write_text(f"title='t'\n{step}\n[[finally]]\nrun='kvctl heal'\n")
    assert run(capfdbinary, "run", str(file), "-c", "mine")[0] == exit_code
    assert [call.args[1][0] for call in execute.mock_calls] == ["put", "heal"]


@pytest.mark.parametrize("before", [None, "/somewhere"])
def test_temporary_home_is_restored_after_a_failure(
    monkeypatch: pytest.MonkeyPatch, before: str | None
) -> None:
    monkeypatch.delenv("KVCTL_HOME")
    if before is not None:
        monkeypatch.setenv("KVCTL_HOME", before)
    with pytest.raises(ClusterNotFoundError), temporary_home("/nowhere"):
        assert os.environ["KVCTL_HOME"] == "/nowhere"
        raise ClusterNotFoundError("gone.")
    assert os.environ.get("KVCTL_HOME") == before


# ------------------------------------------------------------------ rendering


def transcript_lines(
    capfdbinary: pytest.CaptureFixture[bytes], steps: str, *results: CommandResult
) -> list[str]:
    """Run the steps against scripted results and return the nonblank lines of the transcript."""
    scenario = parse_scenario(f"title = 't'\n{steps}", source="s")
    reporter = ConsoleReporter(Output(OutputFormat.PLAIN), by_step=False)
    runner = ScenarioRunner(scenario, Mock(side_effect=results), reporter, keys={})
    runner.run()
    runner.clean_up()
    return [line[7:] for line in capfdbinary.readouterr().out.decode().splitlines() if line]


def test_the_transcript_shows_values_instead_of_variables(
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    steps = """
    [[step]]
    run = "kvctl get k -o json"
    let = { seen = "context", node = "coordinator" }
    [[step]]
    run = "kvctl put k 'two words' --context $seen"
    [[step]]
    run = "kvctl kill $node"
    """
    read = json.dumps({"context": "A" * 60, "coordinator": "n1"})
    results = CommandResult(0, read.encode(), ""), CommandResult(0, b"", "")
    assert transcript_lines(capfdbinary, steps, *results, CommandResult(2, b"", "")) == [
        "$ kvctl get k -o json",
        read,
        f"$ kvctl put k 'two words' --context {'A' * 60}",
        "$ kvctl kill n1",
        "# check inconclusive: `kvctl kill n1` succeeds",
        "#   expected exit code 0, got 2 (usage error)",
    ]


def test_everything_that_a_command_did_not_print_is_a_comment(
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    steps = f"""
    [[step]]
    run = "kvctl load - -o json"
    input = {{ count = 3, line = "record $n" }}
    within = "5s"
    show = ["acked"]
    check = [{{ claim = "{"a long claim " * 20}", value = "acked", equals = 1 }}]
    [[finally]]
    run = "kvctl heal"
    """
    results = CommandResult(0, b'{"acked":1}', "a warning\n"), CommandResult(0, b"healed\n", "")
    lines = transcript_lines(capfdbinary, steps, *results)
    assert [line for line in lines if not line.startswith("# ")] == [
        "$ kvctl load - -o json",
        "a warning",
        "$ kvctl heal",
        "healed",
    ]
    assert "# retried for up to 5s" in lines
    assert "# standard input: 3 lines; the first is record 1" in lines
    assert "#   acked  1" in lines


def test_json_summary_has_one_field_per_line() -> None:
    document = {"version": [["n1", 2], ["n2", 1]], "values": ["a, b", "c"], "degraded": True}
    outcome = CommandResult(0, json.dumps(document).encode(), "")
    arguments = ["put", "a", "b", "-o", "json"]
    assert build_transcript(outcome, arguments, [*document, "hits"]) == (
        [],
        [
            "summary of the JSON output:",
            "  version   n1:2, n2:1",
            '  values    "a, b", c',
            "  degraded  true",
            "  hits      (field 'hits' not found)",
        ],
    )
    assert build_transcript(outcome, arguments, None) == ([json.dumps(document)], [])
    assert build_transcript(outcome, arguments, []) == ([], ["output omitted"])
    assert build_transcript(outcome, ["get", "a"], []) == ([], ["output omitted"])


def test_long_output_is_truncated_and_errors_are_summarized() -> None:
    long = CommandResult(0, b"line\n" * 40, "a note\n")
    assert build_transcript(long, ["scan"], None) == (
        [*["line"] * 16, "a note"],
        ["24 more lines of output omitted"],
    )
    error = '{"error":{"code":3,"kind":"u","message":"no quorum","hint":""}}'
    rejected, arguments = CommandResult(3, b"", f"{error}\n"), ["put", "a", "b", "-o", "json"]
    assert build_transcript(rejected, arguments, None) == ([error], [])
    assert build_transcript(rejected, arguments, ["acked"]) == ([], ["error on stderr: no quorum"])


def test_results_in_the_lab_are_shown_as_commentary(
    capfdbinary: pytest.CaptureFixture[bytes], tmp_path: Path
) -> None:
    file = tmp_path / "mine.toml"
    file.write_text("title='t'\nstep=[{run='kvctl put k milk'}, {run='kvctl get k', exit=0}]")
    code, out, _ = run(capfdbinary, "run", str(file), "--lab")
    assert code == 0
    assert "$ kvctl get k\n       # simulated result:\n       #   milk\n" in out


# ------------------------------------------------------------------ console reporter


def test_step_mode_waits_for_enter_until_end_of_input(
    capfdbinary: pytest.CaptureFixture[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO("\n"))
    reporter = ConsoleReporter(Output(OutputFormat.PLAIN), by_step=True)
    for number in range(1, 6):
        reporter.on_step(number, 5, f"words {number}")
    out, err = capfdbinary.readouterr()
    assert err.decode().count("Press Enter to continue") == 2, (
        "once answered, once at the end of the input"
    )
    assert [line for line in out.decode().splitlines() if line] == [
        f"{number}/5    words {number}" for number in range(1, 6)
    ]


def test_failed_check_shows_the_actual_value(
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    reporter = ConsoleReporter(Output(OutputFormat.PLAIN), by_step=False)
    reporter.on_result(CheckResult(1, "it is so", Verdict.NO, ["a"], "expected 1"))
    out, _ = capfdbinary.readouterr()
    assert [line.strip() for line in out.decode().splitlines()] == [
        "# check failed: it is so",
        "#   expected 1, got a",
    ]


def test_all_reporter_output_escapes_control_characters(
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    texts = []

    def unsafe_text() -> str:
        texts.append(f"\x1b[2J\u202e\x9b<{len(texts)}>")
        return texts[-1]

    reporter = ConsoleReporter(Output(OutputFormat.PLAIN), by_step=False)
    scenario = Scenario(title=unsafe_text(), question=unsafe_text(), steps=[])
    reporter.print_intro(scenario, [unsafe_text()])
    reporter.on_step(1, 1, unsafe_text())
    reporter.on_output(
        build_transcript(
            CommandResult(0, unsafe_text().encode(), unsafe_text()), ["get"], None
        ).output
    )
    reporter.on_notes([unsafe_text()])
    reporter.on_result(CheckResult(1, unsafe_text(), Verdict.NO, [unsafe_text()], unsafe_text()))
    reporter.print_verdict(
        Result("", Verdict.HOLDS, unsafe_text(), 1, [], 0.1), unsafe_text(), [], interactive=False
    )
    reporter.on_command(shell_join("kvctl", "put", "\x1b[2J"), 0.0)
    out, _ = capfdbinary.readouterr()
    assert out.decode().replace("\n", "").isprintable()
    for text in texts:
        assert escape_unprintable(text).encode() in out
    assert rb"$ kvctl put $'\033[2J" in out


# ------------------------------------------------------------------ the whole course


@pytest.mark.ci
@pytest.mark.parametrize(
    ("verdicts", "exit_code"),
    [
        ((Verdict.HOLDS, Verdict.HOLDS, Verdict.HOLDS), 0),
        ((Verdict.HOLDS, Verdict.UNDECIDED, Verdict.HOLDS), 7),
        ((Verdict.NO, Verdict.UNDECIDED, Verdict.HOLDS), 1),
    ],
)
def test_all_runs_every_demo_in_order_and_exits_with_the_worst_verdict(
    verdicts: tuple[Verdict, ...],
    exit_code: int,
    monkeypatch: pytest.MonkeyPatch,
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    course = ("quorums", "cart", "clocks")
    run_scenario = Mock(side_effect=[Result("", verdict, "", 1, [], 0.1) for verdict in verdicts])
    monkeypatch.setattr("kvctl.demos.cli.COURSE", course)
    monkeypatch.setattr("kvctl.demos.cli.run_scenario", run_scenario)
    assert run(capfdbinary, "demo", "--all")[0] == exit_code
    assert tuple(call.args[0].name for call in run_scenario.mock_calls) == course


@pytest.mark.ci
@pytest.mark.parametrize(
    "options", ["--all cart", "--all --lab", "--exercises course cart", "--exercises course --all"]
)
def test_conflicting_options_run_no_demo_and_write_no_exercises(
    options: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("kvctl.demos.cli.run_scenario", Mock(side_effect=AssertionError))
    assert run(capfdbinary, "demo", *options.split())[:2] == (2, "")
    assert not Path("course").exists()
