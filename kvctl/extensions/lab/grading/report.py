"""The output of `kvctl lab grade` and `kvctl lab check`.

File names and reasons contain text from a submission. Every format except JSON therefore escapes
unprintable characters, even in a pipe, so that a submission cannot forge a row.
"""

from collections.abc import Sequence

from msgspec.structs import astuple

from kvctl.errors import ExitCode
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.schemas.lab import LabCheck, LabGrade, LabGrades
from kvctl.terminal.output import Columns, Output, Table
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.csv_dump import csv_row

_COLUMNS: Columns = {
    "FILE": lambda grade: escape_unprintable(grade.file),
    "VERDICT": "verdict",
    ">STEPS": "steps",
    ">LINE": "line",
    "REASON": lambda grade: escape_unprintable(grade.reason),
}


def print_grades(out: Output, puzzle: Puzzle, grades: list[LabGrade], *, as_csv: bool) -> ExitCode:
    """Print the grades, and return the command's exit code."""
    passed = sum(grade.passed for grade in grades)
    if as_csv:
        out.write(_csv(grades))
    else:
        document = LabGrades(puzzle.name, puzzle.goal.text, passed, len(grades) - passed, grades)
        out.result(document, Table.from_items(grades, _COLUMNS), grades)
        out.note_if_table(f"{passed:,} of {pluralize(len(grades), 'solution')} passed")
    return ExitCode.DONE if passed == len(grades) else ExitCode.NO


def _csv(grades: Sequence[LabGrade]) -> bytes:
    rows = (csv_row(map(_csv_cell, astuple(grade))) for grade in grades)
    return csv_row(LabGrade.__struct_fields__) + b"".join(rows)


def _csv_cell(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return "" if value is None else escape_unprintable(str(value))


def print_check(
    out: Output, puzzle: Puzzle, empty: LabGrade, reference: LabGrade | None
) -> ExitCode:
    """Print the result of checking a puzzle, and return the command's exit code."""
    is_unsolved = empty.verdict == "unsolved"
    is_ok = is_unsolved and reference is not None and reference.passed
    if out.is_json:
        out.json_line(LabCheck(puzzle.name, puzzle.goal.text, is_ok, empty, reference))
    else:
        lines = [
            f"goal: {puzzle.goal.text}",
            f"not allowed: {', '.join(puzzle._replace(is_strict=True).forbidden) or 'nothing'}",
            "ok: the empty solution does not solve the puzzle"
            if is_unsolved
            else f"failed: the empty solution gets the verdict `{empty.verdict}`: {empty.reason}",
            _describe_reference(reference),
        ]
        for line in lines:
            out.wrapped_line(escape_unprintable(line))
    if reference is not None and reference.file == puzzle.source and not puzzle.is_builtin:
        out.note(f"{puzzle.source} contains its solution; remove the steps before you hand it out")
    if is_unsolved and reference is None:
        return ExitCode.UNDECIDED
    return ExitCode.DONE if is_ok else ExitCode.NO


def _describe_reference(grade: LabGrade | None) -> str:
    if grade is None:
        return "not checked: the puzzle has no steps; give a reference solution after its name"
    if grade.passed:
        return f"ok: the reference solution solves it in {pluralize(grade.steps, 'step')}"
    where = "" if grade.line is None else f"line {grade.line} of {grade.file}: "
    return (
        f"failed: the reference solution gets the verdict `{grade.verdict}`: {where}{grade.reason}"
    )
