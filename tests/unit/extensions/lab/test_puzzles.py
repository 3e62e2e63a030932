"""Tests that every puzzle is solved by its reference solution, and only at the last step."""

from pathlib import Path

import pytest

from kvctl.errors import HomeError
from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import Puzzle, all_puzzles, find_puzzle, parse_puzzle
from kvctl_node.errors import StoreError

PUZZLES = all_puzzles()


@pytest.mark.sample(every=5, ci="all")
@pytest.mark.parametrize("puzzle", PUZZLES, ids=lambda puzzle: puzzle.name)
def test_reference_solution_solves_the_puzzle(puzzle: Puzzle) -> None:
    attempt = Attempt(puzzle)
    steps = [line.text for line in puzzle.body if not line.is_comment]
    *before, last, expected = steps
    for line in before:
        attempt.take(line)
        assert not attempt.goal_result.holds, line
    attempt.take(last)
    assert attempt.goal_result.holds, attempt.goal_result.reason
    attempt.take(expected)
    assert attempt.run.text.rstrip().endswith(f"expect {puzzle.goal.text}")


def test_puzzles_are_numbered_and_have_a_task_hints_and_comments() -> None:
    assert [puzzle.number for puzzle in PUZZLES] == list(range(1, len(PUZZLES) + 1))
    for puzzle in PUZZLES:
        assert puzzle.task
        assert len(puzzle.hints) >= 2
        assert any(line.is_comment for line in puzzle.body)


@pytest.mark.parametrize("puzzle", PUZZLES, ids=lambda puzzle: puzzle.name)
def test_a_puzzle_has_a_lesson_that_its_task_does_not_reveal(puzzle: Puzzle) -> None:
    assert puzzle.lesson
    assert puzzle.phenomenon not in puzzle.task
    assert puzzle.cause not in puzzle.task


@pytest.mark.parametrize(
    ("name", "term"),
    [
        ("old-value", "stale read"),
        ("lost-write", "lost write"),
        ("back-in-time", "monotonic reads violation"),
        ("no-single-copy", "linearizability"),
    ],
)
def test_a_lesson_names_the_anomaly_in_standard_terms(name: str, term: str) -> None:
    assert term in find_puzzle(name).lesson[0]


@pytest.mark.parametrize(
    ("name", "line", "message"),
    [
        ("two-siblings", "put cart a --blind", "--blind is not allowed in this puzzle"),
        ("sloppy", "get cart --r 1", "-r is not allowed in this puzzle"),
        ("sloppy", "set r=1", "set is not allowed in this puzzle"),
        ("sloppy", "get cart -r1", "-r is not allowed in this puzzle"),
        (
            "1",
            "cluster r=1",
            "the `cluster` line does not match this puzzle, which uses `cluster r=1 w=1`",
        ),
    ],
)
def test_attempt_enforces_the_puzzle_rules(name: str, line: str, message: str) -> None:
    attempt = Attempt(find_puzzle(name))
    with pytest.raises(StoreError) as caught:
        attempt.take(line)
    assert caught.value.message == message
    attempt.take("put cart set")  # "set" is allowed as a value
    assert attempt.run.lines == ["put cart set"]


def test_cluster_line_that_matches_the_puzzle_is_accepted() -> None:
    attempt = Attempt(find_puzzle("1"))
    assert attempt.take("cluster r=1 w=1") is None
    assert attempt.run.lines == []


def test_progress_keeps_hints_and_the_shortest_solution(tmp_path: Path) -> None:
    hints = [PuzzleProgress(tmp_path).next_hint(find_puzzle("sloppy")) for _ in range(3)]
    assert [hint[:11] for hint in hints] == ["hint 1 of 2", "hint 2 of 2", "hint 1 of 2"]
    PuzzleProgress(tmp_path).record_solution("sloppy", ["a", "b"])
    PuzzleProgress(tmp_path).record_solution("sloppy", ["a", "b", "c"])
    past = PuzzleProgress(tmp_path).get("sloppy")
    assert (past.hints, past.solution) == (3, ["a", "b"])
    assert PuzzleProgress(tmp_path).get("old-value").solution == []


def test_corrupt_progress_file_is_reported(tmp_path: Path) -> None:
    (tmp_path / "puzzles.json").write_bytes(b"{")
    with pytest.raises(HomeError, match="is corrupt"):
        PuzzleProgress(tmp_path)


def parse_header(header: str) -> Puzzle:
    comments = "".join(f"# {line}\n" for line in header.splitlines())
    return parse_puzzle("hw", f"# Forbidden repair\n{comments}cluster\nexpect old(cart)\n")


@pytest.mark.parametrize(
    ("header", "hint"),
    [
        ("not allowed cut, crash, --by, set rm", "`# not allowed:`"),
        ("Not allowed - `kill` and `wpie`.", "`# not allowed:`"),
        ("not allowed cut (it is too easy)", "`# not allowed:`"),
        ("not allowed steps: cut", "`# not allowed:`"),
        ("banned cut", "`# not allowed:`"),
        ("allowed -w", "`# allowed:`"),
        ("hint Use two nodes.", "`# hint:`"),
        ("Hint 2: use two nodes", "`# hint:`"),
        ("A task.\nphenomenon a stale read", "`# phenomenon:`"),
        ("phenomenon: a stale read\ncause R is 1.", "`# cause:`"),
        ("not allowed: cut,\ncrash, --by", "`# not allowed:` too"),
        ("not allowed: cut\ncrash set rm", "`# not allowed:` too"),
        ("not allowed: cut,\nGood luck.", "remove the comma"),
        ("not allowed\ncut", "on one line"),
        ("allowed: -r,\n-w", "`# allowed:` too"),
        ("hint: Use two\ncoordinators.", "join the two lines"),
        ("cause: With R=1,\nAnn reads one replica.", "join the two lines"),
    ],
)
def test_a_rule_or_hint_cannot_slip_into_the_task(header: str, hint: str) -> None:
    with pytest.raises(StoreError) as caught:
        parse_header(header)
    assert caught.value.message.startswith(f"line {len(header.splitlines()) + 1} of hw: ")
    assert hint in caught.value.hint


@pytest.mark.parametrize(
    "header",
    [
        "Cause a stale read.",
        "A task.\nCause Ann to read a stale value.",
        "Use two clients to\ncause Ann to read a stale value.",
        "Make n4 store a\nhint for n2.",
        "Hint delivery is slow.",
        "You are\nnot allowed to crash or wipe nodes.",
        "Allowed time is one hour.",
        "You will need\nput, get and settle.",
        "not allowed: cut\nNote: all nodes must be up.",
        "not allowed: cut\nSet a key, then get it.",
        "not allowed: cut,\nnot allowed: crash\nGood luck.",
        "phenomenon: a stale read\nn1 must stay up.",
    ],
)
def test_prose_that_resembles_a_label_is_part_of_the_task(header: str) -> None:
    assert parse_header(header).task.endswith(header.splitlines()[-1])
