"""`kvctl lab`: a simulated in-process cluster whose network and clock the user controls.

`open` runs the lab interactively or from a script, `find` searches for steps that satisfy an
assertion, and `puzzles` offers exercises with a goal. `check` and `grade` are for teachers who set
their own puzzles.
"""

import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, BinaryIO, Literal

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.cli.options import NODE_COUNT, Theme, complete_settings
from kvctl.cli.parameters import Between, Names
from kvctl.cli.registration import command
from kvctl.engine.config_diff import CHANGEABLE
from kvctl.errors import ExitCode
from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.examples import EXAMPLES, example_text
from kvctl.extensions.lab.grading.directories import find_submissions
from kvctl.extensions.lab.grading.grader import EMPTY, Submission, require_unsolved
from kvctl.extensions.lab.grading.report import print_check, print_grades
from kvctl.extensions.lab.grading.workers import CPU_S_DEFAULT, grade_all
from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.files import check_line, decode_text, read_lines
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import Puzzle, all_puzzles, find_puzzle
from kvctl.extensions.lab.search.search import find
from kvctl.extensions.lab.steps.mermaid_export import draw
from kvctl.extensions.lab.steps.script import (
    NumberedLine,
    Script,
    line_error,
    numbered_lines,
    parse_script,
)
from kvctl.extensions.lab.steps.session import StepResult
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.steps.state_document import message_documents, run_document
from kvctl.schemas.lab import LabPuzzle, LabPuzzles, LabStep, LabWay
from kvctl.terminal.output import Columns, Output, OutputFormat, Table
from kvctl.terminal.progress import Progress
from kvctl.terminal.streams import has_stdin
from kvctl.terminal.tty import check_terminal, request_theme
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.errors import InvalidRequestError, StoreError

STDIN = "-"
DEFAULT_RUNS = 300
SCRIPT_BYTES_MAX = 64 * 1024 * 1024
"""Room for millions of steps, or for three of the largest values that a cluster can store."""
Seed = Annotated[int, "Random seed. Use the same seed to reproduce a run.", Between(0, 10**18)]
_MESSAGE_COLUMNS: Columns = {
    "FROM": "sender",
    "TO": "receiver",
    "KIND": "kind",
    "KEY": "key",
    "CONTENT": "text",
}
_PUZZLE_COLUMNS: Columns = {
    ">#": "number",
    "NAME": "name",
    "PUZZLE": "title",
    "SOLVED": lambda puzzle: "yes" if puzzle.solved else "",
}


def complete_puzzles(_: str | None) -> Iterable[str]:
    """Offer the built-in puzzles, and the lab files in the current directory."""
    return [*(puzzle.name for puzzle in all_puzzles()), *sorted(map(str, Path().glob("*.lab")))]


PuzzleName = Annotated[
    str, "PUZZLE", "Puzzle file, or the name or number of a built-in puzzle.", complete_puzzles
]


@command("open", diagrams=[OutputFormat.MERMAID])
def open_lab(
    run: Invocation,
    file: Annotated[str, "FILE", "Lab script or built-in example to open."] = "",
    *,
    nodes: Annotated[int, "-n", "--nodes", "Number of nodes.", NODE_COUNT] = 3,
    seed: Seed = 0,
    script: Annotated[
        str, "FILE", "Lab script to run non-interactively, or - for standard input."
    ] = "",
    theme: Theme = None,
) -> ExitCode:
    """Step through a simulated cluster one message at a time.

    The lab runs the real node code in a single process, on a simulated network and clock. You
    decide when each message is delivered and when time advances. See `kvctl help lab steps` for the
    list of steps.

    Examples:
      kvctl lab -n 5                            open the lab with five nodes
      kvctl lab intro                           follow a narrated example
      kvctl lab run.lab                         resume a saved run
      kvctl lab --script run.lab                run a script and print its events
      kvctl lab --script run.lab -o mermaid     print a sequence diagram
      kvctl lab --script run.lab -o json        print the steps and final state
      echo 'put cart apples' | kvctl lab        read steps from stdin
    """
    is_interactive = sys.stdin.isatty()
    source = script or file or ("" if is_interactive else STDIN)
    steps = _load_script(source, [f"nodes={nodes}", f"seed={seed}"])
    if script or run.options.output or not (is_interactive and run.out.is_terminal):
        _run_script(run.out, steps)
        return ExitCode.DONE
    request_theme(theme)
    check_terminal()
    from kvctl.extensions.lab.tui import narrated_app, puzzle_app  # noqa: PLC0415 - slow to import

    app = narrated_app.create_script_app(steps, steps.run_to_marker())
    app.run()
    if app.chosen_puzzle is not None:
        return puzzle_app.play_puzzles(app.chosen_puzzle, PuzzleProgress())
    return ExitCode.DONE


def _load_script(source: str, defaults: list[str]) -> Script:
    """Load a lab script from stdin, a file or a built-in example.

    Cluster settings in the script override `defaults`.
    """
    if not source:
        return parse_script("", default_settings=defaults)
    if source == STDIN:
        data = _read_script(sys.stdin.buffer, "stdin")
        return parse_script(_decode_script(data, "stdin"), "stdin", defaults)
    if source in EXAMPLES and not Path(source).exists():
        return parse_script(example_text(source), source).as_example()
    try:
        with Path(source).open("rb") as file:
            data = _read_script(file, source)
    except OSError as error:
        hint = f"specify a lab script or one of these examples: {', '.join(EXAMPLES)}"
        raise InvalidRequestError(f"cannot read {source}: {error.strerror}", hint) from error
    return parse_script(_decode_script(data, source), source, defaults)


def _read_script(stream: BinaryIO, source: str) -> bytes:
    """Read a script to its end, or raise `InvalidRequestError` as soon as it is too large."""
    data = stream.read(SCRIPT_BYTES_MAX + 1)
    if len(data) > SCRIPT_BYTES_MAX:
        raise InvalidRequestError(
            f"{source} is larger than {SCRIPT_BYTES_MAX >> 20} MiB",
            hint="check that it is a lab script; use a `fill` step to write many keys",
        )
    return data


def _decode_script(data: bytes, source: str) -> str:
    try:
        return normalize_text(data).decode()
    except DECODE_ERRORS as error:
        raise InvalidRequestError(
            f"cannot read steps from {source}: {describe_decode_error(error, data)}"
        ) from error


def _run_script(out: Output, script: Script) -> None:
    """Run every step of a script and print the results."""
    lab_run = script.new_run()
    for step in script.play(lab_run):
        if out.format is OutputFormat.JSONL:
            out.json_line(LabStep(step.line, step.summary))
        elif out.format is OutputFormat.PLAIN:
            out.line(f"{step.line}\t{step.summary}")
        elif out.format is OutputFormat.TABLE:
            out.line(step.line)
            _print_events(out, step)
    if out.format is OutputFormat.MERMAID:
        out.content(draw(lab_run).encode())
    elif out.format is OutputFormat.JSON:
        out.json_line(run_document(lab_run))
    elif out.format is OutputFormat.TABLE and (in_flight := message_documents(lab_run)):
        out.result({}, Table.from_items(in_flight, _MESSAGE_COLUMNS, title="in flight"))


def _print_events(out: Output, step: StepResult) -> None:
    for event in step.events:
        out.wrapped_line(f"    {event}")


@command("find", ignore_broken_pipe=True)
def search_steps(
    run: Invocation,
    claim: Annotated[
        str, "CLAIM", "Assertion that the search tries to make true, such as 'siblings(cart) > 1'."
    ],
    settings: Annotated[
        Names, "NAME=VALUE", "Cluster settings, such as r=1 w=1.", complete_settings(CHANGEABLE)
    ] = (),
    *,
    seed: Seed = 0,
    runs: Annotated[int, "Maximum number of random sequences to try.", Between(1)] = DEFAULT_RUNS,
) -> ExitCode:
    """Search for a short sequence of steps that satisfies an assertion.

    Tries random sequences of steps on a simulated cluster until one satisfies the assertion. Then
    minimizes that sequence and prints it as a script for `kvctl lab`. Exits with code 1 if no such
    sequence is found.

    Examples:
      kvctl lab find 'siblings(cart) > 1'
      kvctl lab find 'lost(cart)' r=1 w=1 > lost.lab
      kvctl lab find 'down(n2) by n1' nodes=5
    """
    assertion = parse_assertion(claim)
    given = [*settings, *([f"seed={seed}"] if seed else [])]
    with Progress("search", enabled=not run.out.quiet, unit="step") as progress:
        result = find(assertion, parse_settings(given), runs, progress.advance)
    script = None if result.run is None else f"{result.run.text}expect {assertion.text}\n"
    if run.out.is_json:
        run.out.json_line(LabWay(assertion.text, result.runs, result.steps, script))
    elif script is not None:
        run.out.content(script.encode())
    effort = f"{pluralize(result.runs, 'run')} ({pluralize(result.steps, 'step')})"
    if script is None:
        run.out.note(f"no match found after {effort}; increase --runs or try another --seed")
        return ExitCode.NO
    run.out.note_if_table(f"found a match after {effort}")
    return ExitCode.DONE


@command("puzzles")
def puzzles_command(
    run: Invocation,
    name: Annotated[
        str, "NAME", "Name or number of a built-in puzzle, or a puzzle file.", complete_puzzles
    ] = "",
    *,
    hint: Annotated[bool, "Show the next hint."] = False,
    solution: Annotated[bool, "Show a solution and explain each step."] = False,
    theme: Theme = None,
) -> ExitCode:
    """Solve puzzles by reproducing the anomalies of a replicated store.

    Without NAME, lists the puzzles. With NAME, opens that puzzle in the lab and shows your progress
    toward its goal. Any sequence of allowed steps that reaches the goal solves the puzzle.

    Steps on standard input are checked as a solution, and the exit code is 1 if they do not reach
    the goal. With `-o json` and no input, prints your saved progress.

    Examples:
      kvctl lab puzzles                         list the puzzles
      kvctl lab puzzles old-value               open the first puzzle
      kvctl lab puzzles old-value < run.lab     check a solution from a file
      kvctl lab puzzles old-value --hint        show the next hint
      kvctl lab puzzles hw1.lab                 open a puzzle file
    """
    solved = PuzzleProgress()
    if not name:
        found = [_puzzle_document(puzzle, solved) for puzzle in all_puzzles()]
        run.out.result(LabPuzzles(found), Table.from_items(found, _PUZZLE_COLUMNS), found)
        run.out.note_if_table("run `kvctl lab puzzles NAME` to start a puzzle")
        return ExitCode.DONE
    puzzle = find_puzzle(name)
    if hint:
        run.out.wrapped_line(solved.next_hint(puzzle))
        if solved.problem:
            run.out.warn(solved.problem)
    elif solution:
        _show_solution(run.out, puzzle)
    elif run.out.is_json:
        if has_stdin() and (lines := _read_solution(puzzle)):
            return _check_solution(run.out, puzzle, solved, lines)
        run.out.json_line(_puzzle_document(puzzle, solved))
    elif not sys.stdin.isatty():
        return _check_solution(run.out, puzzle, solved, _read_solution(puzzle))
    else:
        request_theme(theme)
        check_terminal()
        from kvctl.extensions.lab.tui.puzzle_app import play_puzzles  # noqa: PLC0415 - slow to import

        return play_puzzles(puzzle, solved)
    return ExitCode.DONE


def _puzzle_document(puzzle: Puzzle, solved: PuzzleProgress) -> LabPuzzle:
    progress = solved.get(puzzle.progress_key)
    return LabPuzzle(
        number=puzzle.number,
        name=puzzle.name,
        title=puzzle.title,
        task=puzzle.task,
        goal=puzzle.goal.text,
        solved=bool(progress.solution),
        hints=list(puzzle.hints[: progress.hints]),
    )


def _show_solution(out: Output, puzzle: Puzzle) -> None:
    """Run a puzzle's solution, printing the explanation before each step."""
    if not puzzle.reference:
        raise InvalidRequestError(
            f"puzzle {puzzle.name!r} does not include a solution",
            hint="omit --solution to solve it yourself",
        )
    attempt = Attempt(puzzle)
    out.wrapped_line(puzzle.task)
    out.line(attempt.run.settings.line)
    for line in puzzle.body:
        if line.is_comment:
            out.line("")
            out.wrapped_line(line.text.removeprefix("# "))
            continue
        try:
            _print_step(out, attempt.take(line.text))
        except StoreError as error:
            raise line_error(puzzle.source, line, error) from error
    _print_lesson(out, puzzle)


def _print_lesson(out: Output, puzzle: Puzzle) -> None:
    if puzzle.lesson:
        out.line("")
    for sentence in puzzle.lesson:
        out.wrapped_line(sentence)


def _print_step(out: Output, step: StepResult | None) -> None:
    if step is not None and not out.is_json:
        out.line(f"> {step.line}")
        _print_events(out, step)


def _read_solution(puzzle: Puzzle) -> list[NumberedLine]:
    """Read a solution from stdin, accepting the same text as in a solution file."""
    data = _read_script(sys.stdin.buffer, "stdin")
    lines = numbered_lines(decode_text(data, "stdin"))
    if puzzle.is_builtin and (literal := _literal_solution(puzzle, data, lines)):
        return literal
    for line in lines:
        try:
            if not line.is_comment:
                check_line(line)
        except StoreError as error:
            raise line_error("stdin", line, error) from error
    return lines


def _literal_solution(
    puzzle: Puzzle, data: bytes, normalized: list[NumberedLine]
) -> list[NumberedLine] | None:
    """Return the lines of `data` as written, or None if they must be normalized to run.

    A solution to a built-in puzzle can be any lab script, and a script can have a non-breaking
    space inside a key or value.
    """
    try:
        lines = numbered_lines(_decode_script(data, "stdin"))
        if lines != normalized:
            list(Attempt(puzzle).play(lines))
    except StoreError:
        return None
    return lines


def _check_solution(
    out: Output, puzzle: Puzzle, solved: PuzzleProgress, lines: list[NumberedLine]
) -> ExitCode:
    """Run the steps of a solution until the goal is reached, and report whether it was."""
    attempt = Attempt(puzzle)
    try:
        for step in attempt.play(lines):
            _print_step(out, step)
    except StoreError as error:
        assert attempt.line is not None
        raise line_error("stdin", attempt.line, error) from error
    result, steps = attempt.goal_result, attempt.run.lines
    if result.holds:
        solved.record_solution(puzzle.progress_key, steps)
        if solved.problem:
            out.warn(solved.problem)
    if out.is_json:
        document = _puzzle_document(puzzle, solved)
        out.json_line(replace(document, solved=result.holds, steps=steps, reason=result.reason))
    elif result.holds:
        out.wrapped_line(f"solved in {pluralize(len(steps), 'step')}: {result.reason}")
        _print_lesson(out, puzzle)
    else:
        out.wrapped_line(f"not solved: {result.reason}")
    if result.holds and (warning := attempt.grading_warning(line.text for line in lines)):
        out.warn(warning)
    return ExitCode.DONE if result.holds else ExitCode.NO


@command("check", ignore_broken_pipe=True)
def check_command(
    run: Invocation,
    name: PuzzleName,
    solution: Annotated[
        str, "SOLUTION", "Reference solution (default: the steps in the puzzle file)."
    ] = "",
) -> ExitCode:
    """Check that a puzzle is ready to hand out.

    Verifies the puzzle's format, that the reference solution solves it, and that the empty solution
    does not. Exits with code 1 if either solution gets the wrong verdict, 2 if the puzzle is
    malformed, and 7 if there is no reference solution. See `kvctl help assignments`.

    Examples:
      kvctl lab check hw1.lab                   check the puzzle's own solution
      kvctl lab check hw1.lab answer.lab        check a solution in another file
    """
    puzzle = find_puzzle(name)
    submissions = [EMPTY]
    if solution:
        submissions.append(Submission(solution, read_lines(solution)))
    elif puzzle.reference:
        submissions.append(Submission(puzzle.source, puzzle.reference))
    empty, *others = grade_all(puzzle, submissions, run.options.timeout or CPU_S_DEFAULT)
    return print_check(run.out, puzzle, empty, others[0] if others else None)


@command("grade", ignore_broken_pipe=True)
def grade_command(
    run: Invocation,
    name: PuzzleName,
    solutions: Annotated[
        list[str], "SOLUTION", "Lab scripts to grade, or directories to search for them."
    ],
    *,
    format: Annotated[
        Literal["csv"] | None, "Print CSV for a spreadsheet instead of the -o format."
    ] = None,
) -> ExitCode:
    """Grade solutions to a puzzle, and explain each failure.

    Runs each file in its own process, on the puzzle's cluster and under its rules. `--timeout` sets
    the CPU time for each file (default: 10s). Saved progress is neither read nor changed. Exits
    with code 1 if any solution fails. See `kvctl help assignments`.

    Examples:
      kvctl lab grade hw1.lab submissions/
      kvctl lab grade hw1.lab submissions/*.lab --format csv > grades.csv
      kvctl lab grade old-value ann.lab ben.lab -o json
    """
    if format and run.options.output:
        raise InvalidRequestError(
            f"--format csv cannot be combined with -o {run.options.output}", hint="omit one of them"
        )
    puzzle = find_puzzle(name)
    require_unsolved(puzzle)
    skipped: list[Path] = []
    submissions = [found for path in solutions for found in find_submissions(path, name, skipped)]
    for other in skipped:
        run.out.warn(f"skipped {escape_unprintable(str(other))}: no .lab file")
    grades = []
    with Progress(
        "grade", total=len(submissions), enabled=not run.out.quiet, unit="file", threaded=False
    ) as bar:
        for grade in grade_all(puzzle, submissions, run.options.timeout or CPU_S_DEFAULT):
            grades.append(grade)
            bar.advance(1)
    return print_grades(run.out, puzzle, grades, as_csv=format is not None)
