"""Hints for commands, options and arguments that kvctl does not have.

A hint is only a suggestion; kvctl never runs it. The fixed hints are in `equivalents`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cache

from kvctl.cli.error_handler import redact_url
from kvctl.cli.registry import COMMANDS
from kvctl.text.command_hints import kvctl_command
from kvctl.text.escaping import shell_join
from kvctl_node.config.suggestions import closest_matches, did_you_mean

# These patterns are compiled on first use, because every command imports this module.
_CODE = r"`([^`]+)`"
_OPTION = r"(?<![\w-])--?[A-Za-z][\w-]*"
_PREFIX_COMMANDS = ("scan", "watch", "dump", "conflicts")
"""The commands whose argument is always a prefix."""
_TYPO_CUTOFF = 0.8
"""Minimum similarity for a typo: one wrong letter, or two in a long word."""
_SIMILARITY_CUTOFF = 0.7
"""Minimum similarity for any suggestion. Unrelated words reach 0.67 (`drain` and `ring`)."""


@cache
def _equivalents_by_input() -> dict[str, str]:
    from kvctl.cli.equivalents import equivalents  # noqa: PLC0415 - only after a usage error

    return dict(equivalents())


def equivalent_hint(*words: str) -> str:
    """Return the fixed hint for these words, or "" if there is none."""
    equivalent = _equivalents_by_input().get(" ".join(words), "")
    hint = f"did you mean {equivalent}?" if re.fullmatch(_CODE, equivalent) else equivalent
    # On a terminal, commands keep their backticks and options do not.
    return re.sub(_CODE, lambda span: span[1] if span[1].startswith("-") else span[0], hint)


def hint_for_command(unknown: str, *following: str) -> str:
    """Return the hint for an unknown command, given the arguments that follow it.

    Candidates are tried in order: equivalents from other tools, anagrams, similar read-only
    commands, and likely typos of any command. Preferring read-only commands makes `helo` suggest
    `help` rather than `heal`. The last candidate is a command typed after its argument, as in
    `n1 kill`. A word such as `unwipe` is not a typo of its opposite.
    """
    names = [name for name in COMMANDS if f"un{name}" != unknown]
    read_only = [
        name for name, entry in COMMANDS.items() if entry.is_read_only and name[0] == unknown[:1]
    ]
    return (
        equivalent_hint(unknown, *following[:1])
        or equivalent_hint(unknown)
        or did_you_mean(unknown, [name for name in COMMANDS if sorted(name) == sorted(unknown)])
        or did_you_mean(unknown, read_only, cutoff=_SIMILARITY_CUTOFF)
        or did_you_mean(unknown, names, cutoff=_TYPO_CUTOFF)
        or _swapped_command_hint(unknown, following)
        or "run `kvctl --help` to list the commands"
    )


def _swapped_command_hint(argument: str, following: Sequence[str]) -> str:
    """Suggest the right order if a command follows its argument, or else return ""."""
    if not following or following[0] not in COMMANDS:
        return ""
    command, *rest = following
    return f"did you mean `{shell_join(command, argument, *map(redact_url, rest))}`?"


def hint_for_subcommand(group: str, unknown: str, known: Iterable[str]) -> str:
    """Return the hint for a command that is not among the `known` commands of a group."""
    return (
        equivalent_hint(group, unknown)
        or did_you_mean(unknown, known, cutoff=_SIMILARITY_CUTOFF)
        or equivalent_hint(group, "...")
        or usage_hint(group)
    )


def hint_for_option(command: str, unknown: str, known: Iterable[str], words: Sequence[str]) -> str:
    """Return the hint for an option that is not among the `known` options of a command.

    `words` is the command line after the command's name.
    """
    if unknown == "--prefix" and command in _PREFIX_COMMANDS:
        others = [word.removeprefix("--prefix=") for word in words if word != unknown]
        return hint_for_prefix_flag(command, others)
    known = list(known)
    general = equivalent_hint(unknown)
    if command and not set(re.findall(_OPTION, general)).intersection(known):
        general = ""  # The hint suggests options that this command also lacks.
    hint = equivalent_hint(command, unknown) or general
    name = unknown.lstrip("-")
    if hint or f"-{name}" in known:
        return hint or f"did you mean -{name}?"
    # Compare without the dashes, which would make all options look similar.
    similar = closest_matches(
        name, (flag[2:] for flag in known if flag.startswith("--")), _SIMILARITY_CUTOFF
    )
    if similar:
        return f"did you mean {' or '.join(f'--{flag}' for flag in similar)}?"
    return (_may_be_value(unknown, words) and equivalent_hint(command, "-...")) or usage_hint(
        command
    )


def hint_for_prefix_flag(command: str, words: Sequence[str]) -> str:
    """Return the hint for etcdctl's `--prefix` flag. `words` are the arguments that work."""
    return f"run `{shell_join('kvctl', command, *map(redact_url, words))}` to match keys by prefix"


def _may_be_value(unknown: str, words: Sequence[str]) -> bool:
    """Return True if an unknown option may have been meant as a value.

    That is likely if it does not look like an option, such as `-5`, or if the key is the only
    positional argument.
    """
    return (
        not re.fullmatch(_OPTION, unknown) or sum(not word.startswith("-") for word in words) == 1
    )


def hint_for_extra_argument(command: str, word: str, nodes: Iterable[str]) -> str:
    """Return the hint for an unexpected argument. `nodes` has the cluster's node names."""
    node_hint = equivalent_hint(command, "NODE").replace("NODE", word) if word in nodes else ""
    return node_hint or equivalent_hint(command, "...") or usage_hint(command)


def usage_hint(command: str) -> str:
    return f"run `{f'kvctl {command}'.strip()} --help` for usage"


def hint_for_pattern(key: str) -> str:
    """Return a hint if a missing key looks like a wildcard pattern, or "" otherwise."""
    prefix = key.removesuffix("*")
    if prefix == key or "*" in prefix:
        return ""
    scan = kvctl_command("scan", prefix)
    return f"wildcards are not supported; run `{scan}` to list keys by prefix"
