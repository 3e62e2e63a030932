"""The transcript of a command: its real output, kept apart from the demo's commentary.

Everything in `Transcript.output` was printed by the command. Anything that the demo selects,
reformats, omits or simulates goes into `Transcript.notes`, which are displayed as `#` comments.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.cli.parsing import wants_json
from kvctl.demos.bench_checks import data_warnings
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.output_selectors import ValueNotFoundError, select

VALUE_SHOWN_MAX = 110
TEXT_SHOWN_MAX = 48
"""Length limit for a string inside a list or object."""
FIELD_SHOWN_MAX = 400
"""Length limit for a string that `show` selects directly."""
LINES_SHOWN_MAX = 16
_JSON_ERROR = '{"error"'


class Transcript(NamedTuple):
    """The lines to display below a command."""

    output: list[str]
    notes: list[str]


def build_transcript(
    result: CommandResult,
    arguments: Sequence[str],
    show: Sequence[str] | None,
    *,
    simulated: bool = False,
) -> Transcript:
    """Split a command's result into real output and commentary.

    `show` selects JSON fields to summarize in place of the output. The lab only approximates what
    commands print, so a `simulated` result is all commentary. Long output is cut short, unless it
    comes from a program that failed, which usually gives the reason last.
    """
    stdout = result.stdout.decode("utf-8", "replace").splitlines()
    stderr = result.stderr.splitlines()
    document = result.document(arguments) if wants_json(list(arguments)) else None
    notes = []
    if show is not None and document is not None and result.is_from_program:
        stdout, notes = [], _summary(document, show)
    elif show is not None and document is not None:
        notes = _summary(document, show)
        for line in stderr:
            if line.startswith(_JSON_ERROR):
                notes.append(f"error on stderr: {msgspec.json.decode(line)['error']['message']}")
        stdout, stderr = [], [line for line in stderr if not line.startswith(_JSON_ERROR)]
    elif show == [] and stdout:
        stdout, notes = [], ["output omitted"]
    elif len(stdout) > LINES_SHOWN_MAX and not (result.is_from_program and result.code):
        stdout, notes = stdout[:LINES_SHOWN_MAX], [_omission_note(len(stdout) - LINES_SHOWN_MAX)]
    output = [*stdout, *stderr]
    if simulated and output:
        return Transcript([], ["simulated result:", *(f"  {line}" for line in output), *notes])
    return Transcript(output, notes)


def bench_transcript(result: CommandResult, metrics: Any, show: Sequence[str] | None) -> Transcript:
    """Return the whole output of a background `bench`, or the `metrics` that `show` selects.

    `show` never hides lost writes or wrong responses.
    """
    stderr = result.stderr.splitlines()
    if show is not None and metrics is not None:
        return Transcript(stderr, [*_summary(metrics, show), *data_warnings(metrics)])
    return Transcript([*result.stdout.decode("utf-8", "replace").splitlines(), *stderr], [])


def _omission_note(count: int) -> str:
    """Return the note for output that was cut short by `count` lines."""
    return f"{count} more {'line' if count == 1 else 'lines'} of output omitted"


def input_note(stdin: bytes) -> str:
    """Describe the generated input of a command."""
    first, *rest = stdin.decode().splitlines()
    if not rest:
        return f"standard input: {first}"
    return f"standard input: {len(rest) + 1} lines; the first is {first}"


def _summary(document: Any, show: Sequence[str]) -> list[str]:
    if isinstance(document, dict) and set(document) == {"error"}:
        show = [path for path in show if path.startswith("error")]
    elif not show:
        return ["output omitted"]
    if not show:
        return []
    width = max(map(len, show))
    rows = (f"  {path:<{width}}  {_format_selected(document, path)}" for path in show)
    return ["summary of the JSON output:", *rows]


def _format_selected(document: Any, path: str) -> str:
    try:
        value = select(document, path)
    except ValueNotFoundError as error:
        return f"({error.message})"
    return _truncate(value, FIELD_SHOWN_MAX) if isinstance(value, str) else format_brief(value)


def format_brief(value: Any) -> str:
    """Format a value on one line, truncating it if it is long."""
    return _truncate(_format_value(value), VALUE_SHOWN_MAX)


def _truncate(text: str, length: int) -> str:
    return text if len(text) <= length else text[: length - 3] + "..."


def _format_value(value: Any, *, nested: bool = False) -> str:
    if isinstance(value, str):
        text = _truncate(value, TEXT_SHOWN_MAX)
        return (
            f'"{text}"' if "," in text or not text else text
        )  # Quotes distinguish it from a list.
    if isinstance(value, list):
        if _is_clock_entry(value):
            return f"{value[0]}:{value[1]}"
        inner = ", ".join(_format_value(item, nested=True) for item in value)
        return f"[{inner}]" if nested or not value else inner
    if isinstance(value, dict):
        inner = ", ".join(
            f"{key}: {_format_value(item, nested=True)}" for key, item in value.items()
        )
        return f"{{{inner}}}"
    return f"{value:g}" if isinstance(value, float) else msgspec.json.encode(value).decode()


def _is_clock_entry(value: list[Any]) -> bool:
    """Return True for a vector clock entry such as `["n1", 3]`, which is displayed as `n1:3`."""
    return (
        len(value) == 2
        and isinstance(value[0], str)
        and isinstance(value[1], int)
        and not isinstance(value[1], bool)
    )
