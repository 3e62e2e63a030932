"""Hints for positional arguments that a command does not take."""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from kvctl.cli.error_handler import redact_url
from kvctl.cli.guesses.commands import (
    describe,
    hint_for_one_key,
    hint_for_one_node,
    is_harmless,
    looks_like_node,
    search_commands,
    shows_cluster,
)
from kvctl.cli.guesses.options import own_options, search_options
from kvctl.cli.guesses.synonyms import FILLER_WORDS, SHOW_WORDS
from kvctl.cli.options import known_nodes
from kvctl.cli.parameters import (
    Milliseconds,
    Offset,
    Parameter,
    Percentage,
    RawValues,
    Seconds,
    Ttl,
)
from kvctl.cli.suggestions import equivalent_hint, usage_hint
from kvctl.paths import cluster_names
from kvctl.text.stems import split_words
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import StoreError
from kvctl_node.shell_quoting import shell_join

_KINDS_BY_PATTERN: dict[str, tuple[object, ...]] = {
    r"\d+": (int,),
    r"\d+(\.\d+)?%": (Percentage,),
    r"\+?(\d+(\.\d+)?(ms|s|m|h|d))+": (Seconds, Ttl, Milliseconds, Offset),
}
"""The types of the options that could take a value of each form."""
_UNLIKELY_OPTIONS = ("if_revision", "trace")
"""Options that a number or a file name after a key is seldom meant for."""


def hint_for_extra_argument(
    command: str, parameters: Sequence[Parameter], words: Sequence[str], cluster: str | None
) -> Hint:
    """Return the hint for the last of the positional `words`, which is one too many."""
    word = words[-1]
    is_node = word in known_nodes(cluster) or looks_like_node(word)
    node_hint = equivalent_hint(command, "NODE").replace("NODE", shell_join(word))
    return (
        (node_hint if is_node else "")
        or _hint_for_other_command(command, words[0], parameters)
        or (_hint_for_node(command, parameters, word) if is_node else "")
        or _hint_for_fault(command, word)
        or _hint_for_cluster(command, word)
        or _hint_for_option_name(command, parameters, word)
        or _hint_for_option_value(parameters, word)
        or equivalent_hint(command, "...")
        or _hint_for_key(command, parameters, redact_url(word))
        or usage_hint(command)
    )


def hint_for_wrong_argument(
    command: str, parameters: Sequence[Parameter], given: RawValues, word: str
) -> Hint:
    """Return a hint for a word that was rejected as a node or a choice, or "" if there is none.

    The word may have been meant as an option, as in `disk n1 full`, or as part of the command's
    name, as in `stop cluster`.
    """
    bound = (param for param in parameters if not param.flags and word in given.get(param.name, ()))
    param = next(bound, None)
    if param is None or not (param.choices or param.completer is known_nodes):
        return ""
    is_node = word in known_nodes(given.get("cluster", [None])[-1])
    if param.choices and is_node:
        return _hint_for_node(command, parameters, word)
    if is_node or word.isdecimal():  # The existing hint lists the nodes' names.
        return ""
    return (
        _hint_for_other_command(command, word, parameters)
        or _hint_for_option_name(command, parameters, word)
        or _hint_for_option_value(parameters, word)
    )


def _hint_for_other_command(command: str, word: str, parameters: Sequence[Parameter]) -> Hint:
    """Return the hint for a word that continues the command's name, as in `faults clear`."""
    word = word.lower()
    if hint := equivalent_hint(command, word):
        return hint
    if not re.fullmatch(r"[a-z-]+", word) or _names_option(word, parameters):
        return ""
    is_bare = not any(param.is_required for param in parameters)
    if word in ("all", *FILLER_WORDS.split()) and is_bare:
        if any("--all" in param.flags for param in parameters):
            return Advice("run {} to select all nodes", (*command.split(), "--all"))
        return Advice("omit {word!r}: run {}", command.split(), word=word)
    if word in SHOW_WORDS.split() and is_bare and is_harmless(command):
        return Advice("omit {word!r}: run {}", command.split(), word=word)
    name = ["list"] if command == "ls" else command.split()
    matches = [match for match in search_commands([*name, *split_words(word)]) if match.is_complete]
    if matches and matches[0].candidate.text != command:
        return describe([match for match in matches if match.candidate.text != command])
    if (matches and is_bare) or word in ("node", "key"):
        return f"omit the word {word!r}; see `kvctl {command} --help`"
    return ""


def _names_option(word: str, parameters: Sequence[Parameter]) -> bool:
    """Return True if the word is the name of an option, or one of an option's choices."""
    if word in ("cluster", "all"):
        return False
    return any(f"--{word}" in param.flags or word in param.choices for param in parameters)


def _hint_for_node(command: str, parameters: Sequence[Parameter], node: str) -> Hint:
    """Name the option that takes a node, or else the commands that show a single node."""
    for option in own_options(parameters):
        if option.completer is known_nodes:
            return f"did you mean {shell_join(str(option), node)}?"
    return hint_for_one_node(command, node) if shows_cluster(command) else ""


def _hint_for_fault(command: str, word: str) -> Hint:
    if command == "faults" and re.fullmatch(r"f\d+", word):
        return Advice("{} lists all faults; to remove one, run {}", ("faults",), ("heal", word))
    return ""


def _hint_for_cluster(command: str, word: str) -> Hint:
    with suppress(StoreError):  # Without a readable home, there is no cluster to suggest.
        if word in cluster_names():
            return Advice("use -c to select a cluster: {}", ("-c", word, *command.split()))
    return ""


def _hint_for_option_name(command: str, parameters: Sequence[Parameter], word: str) -> str:
    """Suggest the option that a word such as `purge`, `strict` or `replicas=3` names."""
    options = [param for param in parameters if param.flags]
    name, _, value = word.partition("=")
    if not re.fullmatch(r"[A-Za-z-]+", name):
        return ""
    # After a key or a value, any word may be more of the same, so a synonym needs other evidence.
    is_evident = value or name.isupper() or _names_option(name, options)
    if not is_evident and equivalent_hint(command, "..."):
        return ""
    choices = [f"{option.flags[0]} {word}" for option in options if word in option.choices]
    flags = [flag for option in options for flag in option.flags if flag.lstrip("-") == name]
    matches = search_options(name, options)
    similar = [match.candidate.text for match in matches if match.is_complete and match.is_by_name]
    for option in (*choices, *flags, *similar):
        return f"did you mean {option}{f' {shell_join(redact_url(value))}' if value else ''}?"
    return ""


def _hint_for_option_value(parameters: Sequence[Parameter], word: str) -> str:
    """Suggest the first option that takes a value of this form, such as a number or a duration."""
    forms = _KINDS_BY_PATTERN.items()
    kinds = next((kinds for pattern, kinds in forms if re.fullmatch(pattern, word)), ())
    if os.path.isfile(word):  # noqa: PTH113 - unlike `Path.is_file`, this never raises an error
        kinds = (*kinds, Path)
    for option in own_options(parameters):
        if option.kind in kinds and option.name not in _UNLIKELY_OPTIONS:
            return f"did you mean {shell_join(option.flags[0], word)}?"
    return ""


def _hint_for_key(command: str, parameters: Sequence[Parameter], key: str) -> Hint:
    """Name the option that takes a key, or else the commands that show a single key."""
    if not shows_cluster(command) or any(not param.flags for param in parameters):
        return ""
    if any("--key" in param.flags for param in parameters):
        return f"did you mean {shell_join('--key', key)}?"
    return hint_for_one_key(command, key)
