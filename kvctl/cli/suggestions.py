"""Hints for commands, options and arguments that kvctl does not have.

A hint is only a suggestion; kvctl never runs it. The equivalents for other tools come from the
tables of the `coming-from` manual page. The first column has what the user typed, and the second
has either one code span ("did you mean ...?") or the complete hint. Further columns are ignored.
(`command_table.ALIASES` has the few foreign names that kvctl does accept.)
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cache

from kvctl.cli.registry import COMMANDS
from kvctl.manual.pages import page_text
from kvctl.text.command_hints import kvctl_command
from kvctl.text.escaping import command as command_words
from kvctl_node.config.suggestions import did_you_mean, nearest

_ROW = re.compile(r"^\| (`[^|]+`) \| ([^|]+) \|", re.MULTILINE)
_CODE = re.compile(r"`([^`]+)`")
_OPTION = re.compile(r"(?<![\w-])--?[A-Za-z][\w-]*")
_SLIP = 0.8
"""How much alike a word and a command are that differ in a letter, or in two of a long word."""
_SIMILAR = 0.7
"""Minimum similarity for any suggestion. Unrelated words reach 0.67 (`drain` and `ring`)."""


def equivalents() -> list[tuple[str, str]]:
    """Return (typed words, second column) for each entry in the tables of the manual page."""
    rows = _ROW.findall(page_text("coming-from"))
    return [(typed, here) for words, here in rows for typed in _CODE.findall(words)]


@cache
def _meant() -> dict[str, str]:
    return dict(equivalents())


def habit(*words: str) -> str:
    """Return the manual's hint for these words, or "" if it has none."""
    here = _meant().get(" ".join(words), "")
    hint = f"did you mean {here}?" if _CODE.fullmatch(here) else here
    # On a terminal, commands keep their backticks and options do not.
    return _CODE.sub(lambda span: span[1] if span[1].startswith("-") else span[0], hint)


def hint_for_command(wrong: str, *more: str) -> str:
    """For an unknown command; `more` are the words after it.

    First comes what other tools call it, then commands with the same letters in another order, then
    similar ones that only read, then those of which it is a slip. So `helo` suggests `help` and not
    `heal`. Last comes a command that stands behind its argument: `n1 kill`.
    """
    turned = more[0] if more and more[0] in COMMANDS else ""
    reading = [
        name for name, entry in COMMANDS.items() if entry.only_reads and name[0] == wrong[:1]
    ]
    return (
        habit(wrong, *more[:1])
        or habit(wrong)
        or did_you_mean(wrong, [name for name in COMMANDS if sorted(name) == sorted(wrong)])
        or did_you_mean(wrong, reading, cutoff=_SIMILAR)
        or did_you_mean(wrong, COMMANDS, cutoff=_SLIP)
        or (turned and f"did you mean `{command_words(turned, wrong)}`?")
        or "run `kvctl --help` to list the commands"
    )


def hint_for_subcommand(group: str, wrong: str, known: Iterable[str]) -> str:
    """Return the hint for a command that is not among the `known` commands of a group."""
    return habit(group, wrong) or did_you_mean(wrong, known, cutoff=_SIMILAR) or help_of(group)


def hint_for_option(command: str, wrong: str, known: Iterable[str], words: Sequence[str]) -> str:
    """Return the hint for an option that is not among the `known` options of a command.

    `words` is the command line after the command's name.
    """
    known = list(known)
    general = habit(wrong)
    if command and not set(_OPTION.findall(general)).intersection(known):
        general = ""  # it suggests options that this command does not have either
    said = habit(command, wrong) or general
    name = wrong.lstrip("-")
    if said or f"-{name}" in known:
        return said or f"did you mean -{name}?"
    # Without the dashes, which would make all of them alike.
    near = nearest(name, (one[2:] for one in known if one.startswith("--")), _SIMILAR)
    if near:
        return f"did you mean {' or '.join(f'--{one}' for one in near)}?"
    return (_may_be_value(wrong, words) and habit(command, "-...")) or help_of(command)


def _may_be_value(wrong: str, words: Sequence[str]) -> bool:
    """Return True if the word does not look like an option (-5), or only a key accompanies it."""
    return not _OPTION.fullmatch(wrong) or sum(not word.startswith("-") for word in words) == 1


def hint_for_more_words(command: str, word: str, nodes: Iterable[str]) -> str:
    """For a command with more words than it takes; `nodes` are those there are."""
    of_a_node = habit(command, "NODE").replace("NODE", word) if word in nodes else ""
    return of_a_node or habit(command, "...") or help_of(command)


def help_of(command: str) -> str:
    return f"run `{f'kvctl {command}'.strip()} --help` for usage"


def hint_for_pattern(key: str) -> str:
    """For a key that is not found and looks like a pattern; "" if it does not."""
    prefix = key.removesuffix("*")
    if prefix == key or "*" in prefix:
        return ""
    scan = kvctl_command("scan", prefix)
    return f"wildcards are not supported; run `{scan}` to list keys by prefix"
