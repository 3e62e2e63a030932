"""`kvctl lab`: a simulated in-process cluster whose network and clock the user controls.

`open` runs the lab interactively or from a script, `find` searches for steps that satisfy an
assertion, and `puzzles` offers exercises with a goal.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

from kvctl.cli.context import Invocation, command
from kvctl.cli.options import NODE_COUNT, known_settings
from kvctl.cli.parameters import Between, Names
from kvctl.cluster.config.diff import CHANGEABLE
from kvctl.errors import ExitCode
from kvctl.lab.assertions.parser import read_claim
from kvctl.lab.examples import EXAMPLES, example_text
from kvctl.lab.puzzles.attempt import Attempt
from kvctl.lab.puzzles.progress import Progress as PuzzleProgress
from kvctl.lab.puzzles.puzzle import Puzzle, all_puzzles, puzzle_named
from kvctl.lab.search.search import find
from kvctl.lab.steps.diagram import draw
from kvctl.lab.steps.script import Script, read_script
from kvctl.lab.steps.session import Taken
from kvctl.lab.steps.settings import read_settings
from kvctl.lab.steps.state import document_of, messages_of
from kvctl.schemas.lab import LabPuzzle, LabPuzzles, LabStep, LabWay
from kvctl.terminal.output import Columns, Output, OutputFormat, Table
from kvctl.terminal.progress import Progress
from kvctl.terminal.tty import check_terminal
from kvctl.text.plural import counted
from kvctl_node.config.parsing import UNREADABLE, plain_text, why_unreadable
from kvctl_node.errors import InvalidRequestError

STDIN = "-"
RUNS = 300
Seed = Annotated[int, "Random seed; the same seed gives the same run.", Between(0, 10**18)]
_MESSAGES: Columns = {
    "FROM": "sender",
    "TO": "receiver",
    "KIND": "kind",
    "KEY": "key",
    "CONTENT": "text",
}
_PUZZLES: Columns = {
    ">#": "number",
    "NAME": "name",
    "PUZZLE": "title",
    "SOLVED": lambda puzzle: "yes" if puzzle.solved else "",
}


def known_puzzles(_: str | None) -> Iterable[str]:
    return (puzzle.name for puzzle in all_puzzles())


@command("open", draws=[OutputFormat.MERMAID])
def open_lab(
    run: Invocation,
    file: Annotated[str, "FILE", "Lab script or built-in example to open."] = "",
    *,
    nodes: Annotated[int, "-n", "--nodes", "Number of nodes.", NODE_COUNT] = 3,
    seed: Seed = 0,
    script: Annotated[str, "FILE", "Lab script to run non-interactively; - reads stdin."] = "",
) -> None:
    """Step through a simulated cluster one message at a time.

    The lab runs the real node code in a single process, on a simulated network and clock. You
    decide when each message is delivered and when time advances. See `kvctl help lab` for the list
    of steps.

    Examples:
      kvctl lab -n 5                            open the lab with five nodes
      kvctl lab hint                            step through an example with the right arrow
      kvctl lab run.lab                         resume a saved run
      kvctl lab --script run.lab                run a script and print its events
      kvctl lab --script run.lab -o mermaid     print a sequence diagram
      kvctl lab --script run.lab -o json        print the steps and the final state as JSON
      echo 'put cart apples' | kvctl lab        read steps from stdin
    """
    is_interactive = sys.stdin.isatty()
    source = script or file or ("" if is_interactive else STDIN)
    steps = _read(source, [f"nodes={nodes}", f"seed={seed}"])
    if script or run.options.output or not (is_interactive and run.out.is_terminal):
        _play(run.out, steps)
        return
    check_terminal()
    from kvctl.lab.tui.app import LabApp  # noqa: PLC0415 - Textual takes half a second

    LabApp(steps.opened()).run()


def _read(place: str, usual: list[str]) -> Script:
    """Load a lab script from stdin, a file or a built-in example.

    Cluster settings in the script override `defaults`.
    """
    if not place:
        return read_script("", usual=usual)
    if place == STDIN:
        return read_script(_piped(), "stdin", usual)
    if place in EXAMPLES and not Path(place).exists():
        return read_script(example_text(place), place)._replace(here=0)
    try:
        data = Path(place).read_bytes()
    except OSError as error:
        hint = f"specify a lab script or one of these examples: {', '.join(EXAMPLES)}"
        raise InvalidRequestError(f"cannot read {place}: {error.strerror}", hint) from error
    return read_script(_text_of(data, place), place, usual)


def _piped() -> str:
    return _text_of(sys.stdin.buffer.read(), "stdin")


def _text_of(data: bytes, source: str) -> str:
    try:
        return plain_text(data).decode()
    except UNREADABLE as error:
        raise InvalidRequestError(
            f"cannot read steps from {source}: {why_unreadable(error, data)}"
        ) from error


def _play(out: Output, script: Script) -> None:
    """Run every step of a script and print the results."""
    lab_run = script.begin()
    for step in script.play(lab_run):
        if out.format is OutputFormat.JSONL:
            out.json_line(LabStep(step.line, step.said))
        elif out.format is OutputFormat.PLAIN:
            out.line(f"{step.line}\t{step.said}")
        elif out.format is OutputFormat.TABLE:
            out.line(step.line)
            _print_events(out, step)
    if out.format is OutputFormat.MERMAID:
        out.content(draw(lab_run).encode())
    elif out.format is OutputFormat.JSON:
        out.json_line(document_of(lab_run))
    elif out.format is OutputFormat.TABLE and (in_flight := messages_of(lab_run)):
        out.result({}, Table.of(in_flight, _MESSAGES, title="in flight"))


def _print_events(out: Output, taken: Taken) -> None:
    for event in taken.events:
        out.sentence(f"    {event}")


@command("find", goes_on=True)
def find_way(
    run: Invocation,
    claim: Annotated[str, "CLAIM", "Assertion to satisfy, such as 'siblings(cart) > 1'."],
    settings: Annotated[
        Names, "NAME=VALUE", "Cluster settings, such as r=1 w=1.", known_settings(CHANGEABLE)
    ] = (),
    *,
    seed: Seed = 0,
    runs: Annotated[int, "Maximum number of random runs to try.", Between(1)] = RUNS,
) -> ExitCode:
    """Search for a short sequence of steps that satisfies an assertion.

    Generates short random runs until one satisfies the assertion, removes the unnecessary steps,
    and prints the result as a script for `kvctl lab`. Exits with code 1 if no run satisfies the
    assertion.

    Examples:
      kvctl lab find 'siblings(cart) > 1'
      kvctl lab find 'lost(cart)' r=1 w=1 > lost.lab
      kvctl lab find 'down(n2) by n1' nodes=5
    """
    assertion = read_claim(claim)
    given = [*settings, *([f"seed={seed}"] if seed else [])]
    with Progress("search", wanted=not run.out.quiet, counted="steps") as progress:
        result = find(assertion, read_settings(given), runs, progress.advance)
    script = None if result.run is None else f"{result.run.text}expect {assertion.text}\n"
    if run.out.is_json:
        run.out.json_line(LabWay(assertion.text, result.runs, result.steps, script))
    elif script is not None:
        run.out.content(script.encode())
    effort = f"{counted(result.runs, 'run')} ({counted(result.steps, 'step')})"
    if script is None:
        run.out.note(f"no match found after {effort}; increase --runs or try another --seed")
        return ExitCode.NO
    run.out.told(f"found a match after {effort}")
    return ExitCode.DONE


@command("puzzles")
def work_on_puzzles(
    run: Invocation,
    name: Annotated[str, "NAME", "Puzzle name or number.", known_puzzles] = "",
    *,
    hint: Annotated[bool, "Show the next hint."] = False,
    solution: Annotated[bool, "Show a solution and explain each step."] = False,
) -> ExitCode:
    """Solve puzzles by reproducing the anomalies of a replicated store.

    Without NAME, lists the puzzles. With NAME, opens that puzzle in the lab and shows your progress
    toward its goal. Any sequence of allowed steps that reaches the goal solves the puzzle.

    Examples:
      kvctl lab puzzles                         list the puzzles
      kvctl lab puzzles old-value               open the first puzzle
      kvctl lab puzzles old-value < run.lab     check a solution from a file
      kvctl lab puzzles old-value --hint        show the next hint
    """
    solved = PuzzleProgress()
    if not name:
        found = [_document(puzzle, solved) for puzzle in all_puzzles()]
        run.out.result(LabPuzzles(found), Table.of(found, _PUZZLES), found)
        run.out.told("run `kvctl lab puzzles NAME` to start a puzzle")
        return ExitCode.DONE
    puzzle = puzzle_named(name)
    if hint:
        run.out.sentence(solved.next_hint(puzzle))
    elif solution:
        _replay(run.out, puzzle)
    elif run.out.is_json:
        run.out.json_line(_document(puzzle, solved))
    elif not sys.stdin.isatty():
        return _try_steps(run.out, puzzle, solved)
    else:
        check_terminal()
        from kvctl.lab.tui.puzzle_app import PuzzleApp  # noqa: PLC0415 - Textual takes a while

        PuzzleApp(Attempt(puzzle), solved).run()
    return ExitCode.DONE


def _document(puzzle: Puzzle, solved: PuzzleProgress) -> LabPuzzle:
    progress = solved.of(puzzle.name)
    return LabPuzzle(
        number=puzzle.number,
        name=puzzle.name,
        title=puzzle.title,
        task=puzzle.task,
        goal=puzzle.goal.text,
        solved=bool(progress.solution),
        hints=list(puzzle.hints[: progress.hints]),
    )


def _replay(out: Output, puzzle: Puzzle) -> None:
    """Run a puzzle's solution, printing the explanation before each step."""
    attempt = Attempt(puzzle)
    out.sentence(puzzle.task)
    out.line(attempt.run.settings.line)
    for line in puzzle.solution:
        if line.startswith("#"):
            out.line("")
            out.sentence(line.removeprefix("# "))
        else:
            _take(out, attempt, line)
    _print_lesson(out, puzzle)


def _print_lesson(out: Output, puzzle: Puzzle) -> None:
    out.line("")
    for sentence in puzzle.lesson:
        out.sentence(sentence)


def _take(out: Output, attempt: Attempt, line: str) -> None:
    step = attempt.take(line)
    if step is not None:
        out.line(f"> {step.line}")
        _print_events(out, step)


def _try_steps(out: Output, puzzle: Puzzle, solved: PuzzleProgress) -> ExitCode:
    """Run steps from stdin until the goal is reached, and report whether it was."""
    attempt = Attempt(puzzle)
    for line in map(str.strip, _piped().splitlines()):
        if line and not line.startswith("#"):
            _take(out, attempt, line)
            if attempt.finding.holds:
                break
    result, steps = attempt.finding, attempt.run.lines
    if not result.holds:
        out.sentence(f"not solved: {result.why}")
        return ExitCode.NO
    solved.solve(puzzle.name, steps)
    out.sentence(f"solved in {counted(len(steps), 'step')}: {result.why}")
    _print_lesson(out, puzzle)
    return ExitCode.DONE
