"""Words that are no command or option here, and what to say to whoever typed them.

Nothing of it is obeyed: it only becomes a hint. What people mean who know other tools stands in a
page of the manual, `habits`. (`command_table.ALIASES` has the few words that mean the same
everywhere.)
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache

from kvctl.cli.command_table import COMMANDS
from kvctl.output.text.command_lines import kvctl_command
from kvctl.output.text.escaping import command as command_words
from kvctl.output.text.manual_pages import page_text
from kvctl_node.config.unknown_names import did_you_mean, nearest

_ROW = re.compile(r"^\| (`.+`) \| (.+) \|$", re.MULTILINE)
_WORDS = re.compile(r"`(.+?)`")
_SLIP = 0.8
"""How much alike a word and a command are that differ in a letter, or in two of a long word."""


@cache
def _meant() -> dict[str, str]:
    rows = _ROW.findall(page_text("coming-from"))
    return {typed: here for words, here in rows for typed in _WORDS.findall(words)}


def habit(*words: str) -> str:
    """What the manual says to somebody who types this; "" if nothing."""
    here = _meant().get(" ".join(words), "")
    return f"did you mean {here.strip('`')}?" if here.startswith("`") else here


def hint_for_command(wrong: str, *more: str) -> str:
    """For an unknown command; `more` are the words after it.

    First comes what other tools call it, then commands with the same letters in another order, then
    similar ones that only read, then those of which it is a slip. So `helo` suggests `help` and not
    `heal`. Last comes a command that stands behind its argument: `n1 kill`.
    """
    turned = more[0] if more and more[0] in COMMANDS else ""
    return (
        habit(wrong, *more[:1])
        or habit(wrong)
        or did_you_mean(wrong, [name for name in COMMANDS if sorted(name) == sorted(wrong)])
        or did_you_mean(wrong, [name for name, entry in COMMANDS.items() if entry.only_reads])
        or did_you_mean(wrong, COMMANDS, cutoff=_SLIP)
        or (turned and f"did you mean {command_words(turned, wrong)}?")
        or "kvctl --help lists the commands."
    )


def hint_for_option(command: str, wrong: str, known: Iterable[str]) -> str:
    """For an option that a command does not have: it has the `known` ones."""
    said, known = habit(command, wrong) or habit(wrong), list(known)
    name = wrong.lstrip("-")
    if said or f"-{name}" in known:
        return said or f"did you mean -{name}?"
    # Without the dashes, which would make all of them alike.
    near = nearest(name, (one[2:] for one in known if one.startswith("--")))
    if near:
        return f"did you mean {' or '.join(f'--{one}' for one in near)}?"
    return habit(command, "-...") or help_of(command)


def hint_for_more_words(command: str, word: str, nodes: Iterable[str]) -> str:
    """For a command with more words than it takes; `nodes` are those there are."""
    of_a_node = habit(command, "NODE").replace("NODE", word) if word in nodes else ""
    return of_a_node or habit(command, "...") or help_of(command)


def help_of(command: str) -> str:
    return f"{f'kvctl {command}'.strip()} --help shows how it is used."


def hint_for_pattern(key: str) -> str:
    """For a key that is not found and looks like a pattern; "" if it does not."""
    prefix = key.removesuffix("*")
    if prefix == key or "*" in prefix:
        return ""
    return f"a key is no pattern; {kvctl_command('scan', prefix)} lists those that begin so."
