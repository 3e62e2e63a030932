"""The lab: a cluster in this process, whose network and clock are in a person's hands.

`open` lets somebody play with it, `find` looks for a way to a state, and `puzzles` have goals.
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
from kvctl.lab.puzzles.progress import Progress as Solved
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
    "SOLVED": lambda one: "yes" if one.solved else "",
}


def known_puzzles(_: str | None) -> Iterable[str]:
    return (one.name for one in all_puzzles())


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
    by_hand = sys.stdin.isatty()
    place = script or file or ("" if by_hand else STDIN)
    steps = _read(place, [f"nodes={nodes}", f"seed={seed}"])
    if script or run.options.output or not (by_hand and run.out.is_terminal):
        _play(run.out, steps)
        return
    check_terminal()
    from kvctl.lab.tui.app import LabApp  # noqa: PLC0415 - Textual takes half a second

    LabApp(steps.opened()).run()


def _read(place: str, usual: list[str]) -> Script:
    """The steps in a pipe, a file, or an example. Their own line about the cluster wins."""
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
    """Take all steps, and show what they did."""
    played = script.begin()
    for taken in script.play(played):
        if out.format is OutputFormat.JSONL:
            out.json_line(LabStep(taken.line, taken.said))
        elif out.format is OutputFormat.PLAIN:
            out.line(f"{taken.line}\t{taken.said}")
        elif out.format is OutputFormat.TABLE:
            out.line(taken.line)
            _print_events(out, taken)
    if out.format is OutputFormat.MERMAID:
        out.content(draw(played).encode())
    elif out.format is OutputFormat.JSON:
        out.json_line(document_of(played))
    elif out.format is OutputFormat.TABLE and (under_way := messages_of(played)):
        out.result({}, Table.of(under_way, _MESSAGES, title="in flight"))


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
    """Find a few steps that lead to a state.

    Generates short random runs until one satisfies the assertion, removes the unnecessary steps,
    and prints the result as a script for `kvctl lab`. Exits with code 1 if no run satisfies the
    assertion.

    Examples:
      kvctl lab find 'siblings(cart) > 1'
      kvctl lab find 'lost(cart)' r=1 w=1 > lost.lab
      kvctl lab find 'down(n2) by n1' nodes=5
    """
    wanted = read_claim(claim)
    given = [*settings, *([f"seed={seed}"] if seed else [])]
    with Progress("search", wanted=not run.out.quiet, counted="steps") as tried:
        way = find(wanted, read_settings(given), runs, tried.advance)
    script = None if way.run is None else f"{way.run.text}expect {wanted.text}\n"
    if run.out.is_json:
        run.out.json_line(LabWay(wanted.text, way.runs, way.steps, script))
    elif script is not None:
        run.out.content(script.encode())
    effort = f"{counted(way.runs, 'run')} ({counted(way.steps, 'step')})"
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
    """Bring about what a replicated store can do to its users.

    Without NAME, lists the puzzles. With NAME, opens that puzzle in the lab and shows your progress
    toward its goal. Any sequence of allowed steps that reaches the goal solves the puzzle.

    Examples:
      kvctl lab puzzles                         list the puzzles
      kvctl lab puzzles old-value               open the first puzzle
      kvctl lab puzzles old-value < run.lab     check a solution from a file
      kvctl lab puzzles old-value --hint        show the next hint
    """
    solved = Solved()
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


def _document(puzzle: Puzzle, solved: Solved) -> LabPuzzle:
    past = solved.of(puzzle.name)
    return LabPuzzle(
        number=puzzle.number,
        name=puzzle.name,
        title=puzzle.title,
        task=puzzle.task,
        goal=puzzle.goal.text,
        solved=bool(past.solution),
        hints=list(puzzle.hints[: past.hints]),
    )


def _replay(out: Output, puzzle: Puzzle) -> None:
    """A solution, with the reason for each step before it."""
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
    taken = attempt.take(line)
    if taken is not None:
        out.line(f"> {taken.line}")
        _print_events(out, taken)


def _try_steps(out: Output, puzzle: Puzzle, solved: Solved) -> ExitCode:
    """Take the steps in a pipe, until the goal is reached."""
    attempt = Attempt(puzzle)
    for line in map(str.strip, _piped().splitlines()):
        if line and not line.startswith("#"):
            _take(out, attempt, line)
            if attempt.finding.holds:
                break
    found, steps = attempt.finding, attempt.run.lines
    if not found.holds:
        out.sentence(f"not solved: {found.why}")
        return ExitCode.NO
    solved.solve(puzzle.name, steps)
    out.sentence(f"solved in {counted(len(steps), 'step')}: {found.why}")
    _print_lesson(out, puzzle)
    return ExitCode.DONE
