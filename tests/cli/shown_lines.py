"""Extraction and validation of the command lines in messages, help text and examples.

A command in backticks extends to the closing backtick. Any other command begins with `kvctl` and
ends at the first word that cannot be an argument.

An f-string field in the source, such as `{name}`, is replaced by a placeholder word.
"""

import ast
import re
import shlex
from collections.abc import Iterable, Iterator
from inspect import Parameter
from itertools import pairwise, takewhile
from pathlib import Path
from typing import NamedTuple

from kvctl.cli.app import find_command
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import COMMANDS
from kvctl.text.command_hints import QUOTED
from kvctl_node.errors import InvalidRequestError

ROOT = Path(__file__).parents[2]
PLACEHOLDER = "FILLED-IN"
NODE_COMMANDS = frozenset({"start", "stop", "restart", "kill", "pause", "resume", "wipe"})
"""Commands that require node names or `--all`."""

IN_BACKTICKS = re.compile(rf"`(kvctl\s(?:{QUOTED}|[^`])*+)`")
"""A command in backticks. Its quoted arguments may contain backticks of their own."""
_KVCTL = re.compile(r"(?<![\w/.=<-])kvctl(?= )")
_ARGUMENT = re.compile(
    rf"""-.* | .*{PLACEHOLDER}.* | [A-Z][A-Z:|]* | .*[0-9=,<>:/*$].* | ['"].*
    | hold | release | ready | converged | noticed""",
    re.VERBOSE,
)
_TRAILING_PUNCTUATION = re.compile(r"""[.,;:)`]+$""")


class ShownCommand(NamedTuple):
    """A command line that appears in user-facing text."""

    source: str
    text: str
    words: list[str]
    """The arguments after `kvctl`."""
    is_reference: bool = False
    """True if the text only refers to the command, so its arguments may be left out."""

    @property
    def problem(self) -> str:
        problem = find_problem(self.words)
        return "" if self.is_reference and not problem.startswith("unknown") else problem


def shown_commands(*packages: str) -> Iterator[ShownCommand]:
    """Yield the commands shown in the help and in the strings of these packages."""
    for command in all_commands():
        source = f"the help of {command.path}"
        yield from commands_in_text(source, command.description)
        for line in command.examples.splitlines():
            example = line.strip().partition("   ")[0]  # without its comment
            yield from (ShownCommand(source, line, words) for words in command_words(example))
    for source, text in _string_literals(packages):
        if "kvctl" in text:
            yield from commands_in_text(source, text)


def commands_in_text(source: str, text: str) -> Iterator[ShownCommand]:
    """Yield the commands in a message, but not mentions of kvctl itself ("let kvctl choose").

    A command in backticks must be complete if the text tells the user to run it.
    """
    for match in IN_BACKTICKS.finditer(text):
        is_instruction = re.search(r"\brun\s\Z", text[: match.start()], re.IGNORECASE)
        yield ShownCommand(source, text, _split_command_line(match[1]), not is_instruction)
    for words in command_words(IN_BACKTICKS.sub("COMMAND", text)):
        if words and (words[0] in COMMANDS or words[0].startswith("-")):
            yield ShownCommand(source, text, words)


def _string_literals(packages: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the location and text of each string literal, except docstrings."""
    for path in (path for package in packages for path in (ROOT / package).rglob("*.py")):
        source = path.read_text()
        nodes = list(ast.walk(ast.parse(source))) if re.search("kvctl |Advice", source) else []
        skipped = {id(statement.value) for statement in nodes if isinstance(statement, ast.Expr)}
        file = path.relative_to(ROOT)
        for node in nodes:
            location = f"{file}:{getattr(node, 'lineno', 0)}"
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "Advice":
                yield location, _remedy_text(node)
            elif isinstance(node, ast.JoinedStr):
                skipped.update(map(id, node.values))
                yield location, "".join(map(_fstring_part, node.values))
            elif isinstance(node, ast.Constant) and id(node) not in skipped:
                yield location, str(node.value)


def _remedy_text(call: ast.Call) -> str:
    """Return the wording of `Advice`, with those of its commands that are written in the call."""
    wording, *commands = call.args
    text = _fstring_part(wording)
    for command in commands:
        parts = map(_fstring_part, command.elts if isinstance(command, ast.Tuple) else [])
        words = [
            re.sub(r"\{\w+\}", PLACEHOLDER, word) for word in parts
        ]  # A problem fills these in.
        line = f"`{shlex.join(['kvctl', *words])}`"
        text = text.replace("{}", line, 1) if "{}" in text else f"{text} {line}"
    return text


def _fstring_part(part: ast.expr) -> str:
    return str(part.value) if isinstance(part, ast.Constant) else PLACEHOLDER


def command_words(text: str) -> Iterator[list[str]]:
    """Yield the arguments of each command in a text."""
    yield from map(_split_command_line, IN_BACKTICKS.findall(text))
    for line in IN_BACKTICKS.sub("COMMAND", text).splitlines():
        if line.lstrip().startswith("kvctl ") and not line.endswith((".", ",", ":")):
            yield _split_command_line(line.strip().partition("   ")[0])
            continue
        starts = [match.end() for match in _KVCTL.finditer(line)]
        for start, end in pairwise([*starts, len(line)]):
            yield list(_words_in_prose(line[start:end].removesuffix("kvctl")))


def _split_command_line(line: str) -> list[str]:
    """Return the arguments of a complete command line, up to any pipe or redirection."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars="|<>&")
    lexer.whitespace_split = True
    return list(takewhile(lambda word: word not in ("|", "<", ">", "&&"), lexer))[1:]


def _words_in_prose(text: str) -> Iterator[str]:
    """Yield the arguments of a command in a sentence, stopping where the prose resumes."""
    expects_name, previous = True, ""
    for word in text.split():
        bare = _TRAILING_PUNCTUATION.sub("", word)
        if expects_name and previous != "-c" and re.fullmatch(r"[a-z]+", bare):
            yield bare
            expects_name = bare in COMMANDS and COMMANDS[bare].is_group
        elif bare and (previous.startswith("-") or _ARGUMENT.fullmatch(bare)):
            yield bare
        else:
            return
        if bare != word:
            return
        previous = bare


def find_problem(words: list[str]) -> str:
    """Return why a command line is invalid, or "" if it is valid."""
    rest = list(words)
    while rest[:1] == ["-c"]:
        rest = rest[2:]
    if not rest or rest[0].isupper() or rest[0] in (PLACEHOLDER, "--help"):
        return ""  # any command
    if rest[0] in COMMANDS and COMMANDS[rest[0]].is_group and rest[1:2] == [PLACEHOLDER]:
        return ""  # any command of the group
    given: dict[str, list[str]] = {}
    try:
        command, rest = find_command(rest, given)
        if isinstance(command, str):
            return "" if "help" in given else f"{command} lacks a command"
        rest = command.parse_options(rest, given)
    except InvalidRequestError as error:
        return error.message
    required = [
        parameter for parameter in command.parameters if parameter.default is Parameter.empty
    ]
    missing = [
        str(parameter) for parameter in required if parameter.flags and parameter.name not in given
    ]
    missing += [str(parameter) for parameter in required if not parameter.flags][len(rest) :]
    if missing and "help" not in given:
        return f"{command.path} lacks {missing[0]}"
    if command.path in NODE_COMMANDS and not (rest or "everyone" in given or "help" in given):
        return f"{command.path} names no node"
    return ""
