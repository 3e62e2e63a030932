"""Tests for non-interactive `kvctl lab`: scripts, puzzles, search and demos."""

import gzip
import os
import re
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvctl.extensions.lab.cli import SCRIPT_BYTES_MAX
from kvctl.extensions.lab.puzzles.files import FILE_BYTES_MAX
from tests.cli.cli_run import Command


def test_steps_come_from_a_pipe_a_file_or_an_example(kvctl: Command, tmp_path: Path) -> None:
    steps = "cluster nodes=5\nput cart apples --via n1\n"
    file = tmp_path / "run.lab"
    file.write_text(steps)
    piped = kvctl("lab", stdin=steps.encode())
    assert piped.text.startswith("put cart apples --via n1\t")
    assert kvctl("lab", "--script", str(file)) == piped
    assert kvctl("lab", str(file), stdin=b"") == piped
    assert len(kvctl("lab", str(file), "-o", "json").document["nodes"]) == 5
    assert "sequenceDiagram" in kvctl("lab", "hint", "-o", "mermaid").text


def test_events_are_listed_per_line_in_tables_and_joined_in_other_formats(
    kvctl: Command,
) -> None:
    step = "put cart apples --via n1"
    events = ["n1 sent the write for cart to n2 and n3", "n1 stored cart = apples"]
    table = kvctl("lab", "-o", "table", stdin=step.encode()).text
    assert table.splitlines()[:3] == [step, *(f"    {event}" for event in events)]
    summary = "; ".join(events)
    assert kvctl("lab", stdin=step.encode()).text == f"{step}\t{summary}\n"
    document = kvctl("lab", "-o", "json", stdin=step.encode()).document
    assert document["steps"] == [{"step": step, "said": summary}]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_script_with_windows_encoding_and_line_endings_is_accepted(
    kvctl: Command, encoding: str
) -> None:
    steps = "cluster nodes=5\nput cart apples --via n1\n"
    saved = steps.replace("\n", "\r\n").encode(encoding)
    assert kvctl("lab", stdin=saved) == kvctl("lab", stdin=steps.encode())
    compressed = kvctl("lab", stdin=gzip.compress(saved))
    assert compressed.code == 2
    assert "invalid UTF-8" in compressed.stderr


def test_invalid_step_is_reported_with_its_line_and_alternatives(kvctl: Command) -> None:
    outcome = kvctl("lab", stdin=b"put cart apples --via n1\ndeliver n3>n1\n")
    assert outcome.code == 2
    assert "line 2 of stdin" in outcome.stderr
    assert "deliver n1>n2 put cart" in outcome.stderr
    assert "hint, join" in kvctl("lab", "no-such-file", stdin=b"").stderr


def test_demo_runs_in_the_lab(kvctl: Command) -> None:
    assert kvctl("demo", "quorums", "--lab", "-o", "json").document["verdict"] == "holds"
    assert kvctl("demo", "quorums", "--lab", "-c", "mine").code == 2


def test_scenario_that_needs_real_processes_is_rejected_up_front(
    kvctl: Command, tmp_path: Path
) -> None:
    file = tmp_path / "backup.toml"
    file.write_text(
        'title = "t"\n[[step]]\nrun = "kvctl get k"\n[[step]]\nrun = "kvctl backup d"\n'
    )
    outcome = kvctl("run", str(file), "--lab", stdin=b"")
    assert (outcome.code, outcome.text) == (2, "")
    assert "`kvctl backup`: the lab does not support backups" in outcome.stderr.replace("\n", " ")


def test_steps_from_a_pipe_solve_a_puzzle(kvctl: Command) -> None:
    steps = b"cluster r=1 w=1\nput cart apples\nget cart --via n1\nget cart\n"
    outcome = kvctl("lab", "puzzles", "old-value", stdin=steps)
    assert outcome.code == 0, outcome.stderr
    assert "solved in 2 steps: the client read no value after" in outcome.text
    name, cause = outcome.text.splitlines()[-2:]
    assert name == "This is a stale read."
    assert "quorums need not overlap" in cause
    assert "hint 1 of 2" in kvctl("lab", "puzzles", "1", "--hint").text
    [first, second, *_] = kvctl("lab", "puzzles", "-o", "json").document["puzzles"]
    assert (first["solved"], len(first["hints"])) == (True, 1)
    assert (second["solved"], second["hints"]) == (False, [])


def test_piped_steps_that_do_not_solve_the_puzzle_exit_with_code_1(kvctl: Command) -> None:
    unsolved = kvctl("lab", "puzzles", "1", stdin=b"# a try\nput cart apples\n")
    assert unsolved.code == 1
    assert "not solved: expected old(cart) > 0, got 0" in unsolved.text
    assert "This is a stale read." not in unsolved.text
    invalid = kvctl("lab", "puzzles", "1", stdin=b"fly\n")
    assert invalid.code == 2


def test_json_output_grades_piped_steps_instead_of_reporting_saved_progress(kvctl: Command) -> None:
    def check(steps: bytes) -> tuple[int, bool, list[str] | None]:
        outcome = kvctl("lab", "puzzles", "old-value", "-o", "json", stdin=steps)
        return outcome.code, outcome.document["solved"], outcome.document.get("steps")

    solution = ["put cart apples", "get cart --via n1"]
    assert check(b"") == (0, False, None)
    assert check("\n".join(solution).encode()) == (0, True, solution)
    assert check(b"put cart apples\n") == (1, False, ["put cart apples"])
    assert check(b"# no steps\n") == (1, False, [])
    assert check(b"\n") == (0, True, None)


def test_solution_is_printed_with_its_explanation(kvctl: Command) -> None:
    text = kvctl("lab", "puzzles", "old-value", "--solution").text
    assert "n2 has not received the write." in text
    assert "> get cart --via n2\n    n2 sent a read request for cart to n1 and n3\n" in text
    assert "This is a stale read." in text


def test_find_prints_a_runnable_script(kvctl: Command) -> None:
    command = ("lab", "find", "siblings(cart) > 1", "--seed", "2")  # This seed succeeds early.
    found = kvctl(*command)
    assert found.text.endswith("expect siblings(cart) > 1\n")
    assert kvctl("lab", "--script", "-", stdin=found.stdout).code == 0
    document = kvctl(*command, "-o", "json").document
    assert document["script"] == found.text


def test_unsuccessful_search_reports_the_number_of_runs(kvctl: Command) -> None:
    found = kvctl("lab", "find", "clients(cart) > 9", "--runs", "2")
    assert (found.code, found.text) == (1, "")
    assert "no match found after 2 runs (" in found.stderr
    assert "search" not in found.stderr, "progress should appear only on a terminal"


def test_search_shows_progress_on_a_terminal(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.cli.cli_run._Stream.isatty", lambda _: True)
    found = kvctl("lab", "find", "clients(cart) > 9", "--runs", "2")
    assert re.search(r"search: .*[1-9]\d* steps?\b", found.stderr)


@pytest.mark.ci
def test_a_huge_file_is_rejected_without_being_read_to_its_end(
    kvctl: Command, tmp_path: Path
) -> None:
    file = tmp_path / "huge.lab"
    with file.open("wb") as sparse:
        sparse.truncate(4 * SCRIPT_BYTES_MAX)
    tracemalloc.start()
    try:
        outcome = kvctl("lab", str(file), "-o", "json")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (outcome.code, outcome.text) == (2, "")
    assert str(file) in outcome.error["message"] and outcome.error["hint"]
    assert peak_bytes < 2 * SCRIPT_BYTES_MAX


@pytest.mark.ci
@pytest.mark.parametrize("arguments", ["run.lab", "--script run.lab", "", "puzzles old-value"])
def test_the_size_limit_applies_to_every_source_of_steps(
    kvctl: Command, arguments: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def exit_code(script: bytes) -> int:
        Path("run.lab").write_bytes(script)
        return kvctl("lab", *arguments.split(), stdin=script).code

    steps = b"put cart apples\nget cart --via n1\n"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("kvctl.extensions.lab.cli.SCRIPT_BYTES_MAX", len(steps))
    assert exit_code(steps) == 0
    assert exit_code(steps + b"\n") == 2


@pytest.mark.ci
def test_a_script_can_be_larger_than_a_puzzle_file_and_can_be_a_pipe(kvctl: Command) -> None:
    reader, writer = os.pipe()
    script = b"#" * FILE_BYTES_MAX + b"\nwhere cart\n"

    def write_script() -> None:
        with os.fdopen(writer, "wb") as pipe:
            pipe.write(script)

    with ThreadPoolExecutor(1) as pool, os.fdopen(reader):
        pool.submit(write_script)
        outcome = kvctl("lab", "--script", f"/dev/fd/{reader}", "-o", "jsonl")
    assert [line["step"] for line in outcome.lines] == ["where cart"]
