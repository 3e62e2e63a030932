"""Argument parsing driven by a usage string.

A usage string looks like this:

    put KEY VALUE [--via NODE] [-w N] [--blind]

It is both the help text and the parser's specification. Bracketed items are optional.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from kvctl.text.dashes import find_substituted_dash
from kvctl.text.shell_script import split_command_line
from kvctl_node.config.data_centers import CONSISTENCY_LEVELS, ConsistencyLevel
from kvctl_node.errors import InvalidRequestError

VARIADIC_MAX = 99
DIGITS_MAX = 6


class StepError(InvalidRequestError):
    """The step is invalid or impossible in the current state. The run is unchanged."""


class ParsedArgs(NamedTuple):
    """The parsed arguments of a step."""

    positional: list[str]
    options: dict[str, str]
    """Option values by name (without dashes). A flag has the value ""."""

    def number(self, option: str) -> int:
        """Return an option as an integer, or 0 if the option is absent.

        A consistency level, such as `each`, is converted to its numeric code.
        """
        text = self.options.get(option, "0")
        if text in CONSISTENCY_LEVELS:
            return int(ConsistencyLevel.parse(text))
        if not text.isdecimal() or len(text) > DIGITS_MAX:
            flag = f"-{option}" if len(option) == 1 else f"--{option}"
            raise StepError(f"{flag} must be an integer from 0 to 999999, not {text!r}")
        return int(text)

    def integer(self, option: str, lowest: int, highest: int) -> int | None:
        """Return an option as an integer within the bounds, or None if the option is absent."""
        text = self.options.get(option)
        if text is None:
            return None
        if not re.fullmatch(r"[+-]?[0-9]{1,19}", text) or not lowest <= int(text) <= highest:
            raise StepError(
                f"--{option} must be an integer from {lowest} to {highest}, not {text!r}"
            )
        return int(text)


def split_words(line: str) -> list[str]:
    """Split a line into words of text, without its comment, or raise `StepError`."""
    try:
        words = split_command_line(line)
        " ".join(words).encode()
    except InvalidRequestError as error:
        raise StepError(error.message, hint=error.advice) from error
    except UnicodeEncodeError as error:
        raise StepError(
            "the step is not valid UTF-8", hint="use text for the lab's keys and values"
        ) from error
    return words


def parse_args(usage: str, argv: Sequence[str]) -> ParsedArgs:
    """Parse `argv` according to a usage string. Raise `StepError` if the arguments do not match."""
    args, options = ParsedArgs([], {}), parse_options(usage)
    tokens = iter(argv)
    for token in tokens:
        name = token.lstrip("-")
        if token == "--":
            args.positional.extend(tokens)
        elif name == token or not name or name.isdecimal():
            args.positional.append(token)
        elif name not in options:
            name, attached = _split_attached_value(token, options, usage)
            args.options[name] = attached
        else:
            value = next(tokens, None) if options[name] else ""
            if value is None:
                raise StepError(f"option {token} requires a value", hint=f"usage: {usage}")
            args.options[name] = value
    min_count, max_count = _positional_bounds(usage)
    if "--" not in argv:
        # A required argument may really be a key or a value that starts with a dash.
        _reject_dash(
            args.positional[min_count if len(args.positional) <= max_count else 0 :], usage
        )
    if len(args.positional) < min_count:
        raise StepError("missing argument", hint=f"usage: {usage}")
    if len(args.positional) > max_count:
        raise StepError(
            f"unexpected argument {args.positional[max_count]!r}", hint=f"usage: {usage}"
        )
    return args


def _reject_dash(words: Sequence[str], usage: str) -> None:
    """Raise `StepError` if a word is an option whose hyphens were replaced with a dash."""
    if words and (dash := find_substituted_dash(words, re.findall(r"\[(-[\w-]+)", usage))):
        raise StepError(dash.message, hint=dash.hint)


def _split_attached_value(token: str, options: dict[str, bool], usage: str) -> tuple[str, str]:
    """Return the name and value of an option such as `--via=n1` or `-w1`, or raise `StepError`."""
    if token.startswith("--"):
        name, _, value = token[2:].partition("=")
    else:
        name, value = token[1], token[2:]
    hint = f"usage: {usage}"
    if name not in options:
        _reject_dash([token], usage)
        raise StepError(f"unknown option {token!r}", hint)
    if not options[name]:
        raise StepError(f"option --{name} does not take a value", hint)
    return name, value


def parse_options(usage: str) -> dict[str, bool]:
    """Map each option in `usage` (without dashes) to whether it takes a value."""
    matches = re.findall(r"\[--?([\w-]+)( [A-Z%]+)?\]", usage)
    return {name: bool(value) for name, value in matches}


def _positional_bounds(usage: str) -> tuple[int, int]:
    """Return the minimum and maximum number of positional arguments."""
    params = re.sub(r"\[-[^\]]*\]", "", usage).split()[1:]
    required = [param for param in params if not param.startswith("[")]
    is_variadic = any(param.endswith(("...", "...]")) for param in params)
    return len(required), VARIADIC_MAX if is_variadic else len(params)
