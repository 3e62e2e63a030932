"""Hints for unknown options."""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.guesses.commands import (
    SIMILARITY_CUTOFF,
    describe,
    hint_for_one_key,
    hint_for_one_node,
    is_harmless,
    search_commands,
    shows_cluster,
)
from kvctl.cli.guesses.search import Candidate, Index, Match, best_candidates
from kvctl.cli.guesses.synonyms import OPTION_SYNONYMS, SHORT_OPTION_WORDS, SHOW_WORDS
from kvctl.cli.parameters import Parameter
from kvctl.cli.registry import COMMANDS
from kvctl.cli.suggestions import equivalent_hint, hint_for_prefix_flag
from kvctl.text.stems import split_words, word_stems
from kvctl_node.advice import Hint
from kvctl_node.config.suggestions import closest_matches

_OPTION = re.compile(r"(?<![\w-])--?[A-Za-z][\w-]*")
_PREFIX_COMMANDS = ("scan", "watch", "dump", "conflicts")
"""The commands whose argument is always a prefix."""
_MAIN_OPTIONS_MAX = 6
_MINOR_WEIGHT = 0.75
"""The weight of a global option or a choice, relative to the command's own options."""
_NEGATIONS = ("no-", "ignore-")
_DESTRUCTIVE = frozenset({"--force", "--lost", "--purge", "--replace"})
"""The options that accept the loss of data, which a single letter is too little evidence for."""


def hint_for_option(
    command: str, unknown: str, parameters: Sequence[Parameter], words: Sequence[str]
) -> Hint:
    """Return the hint for an option that is not among the `parameters` of a command.

    `words` is the command line after the command's name.
    """
    if unknown == "--prefix" and command in _PREFIX_COMMANDS:
        others = [word.removeprefix("--prefix=") for word in words if word != unknown]
        return hint_for_prefix_flag(command, others)
    flags = [flag for param in parameters for flag in param.flags]
    general = equivalent_hint(unknown)
    if command and not set(_OPTION.findall(general)).intersection(flags):
        general = ""  # The hint suggests options that this command also lacks.
    # The parser reads `-force` as the letters f, o, r and so on, and names the first unknown one.
    clusters = (word for word in words if re.fullmatch(r"-[A-Za-z][a-z-]{2,}", word))
    typed = unknown if unknown.startswith("--") else next(clusters, unknown)
    as_value = equivalent_hint(command, "-...") if _may_be_value(unknown, words) else ""
    usable = _without_given_arguments(typed, parameters, words)
    return (
        equivalent_hint(command, unknown)
        or general
        or _suggest(_respellings(typed, parameters, words))
        or (as_value if typed != unknown else "")
        or _hint_for_misplaced(command, unknown, parameters, words)
        or (_hint_for_letter(typed, parameters) if len(typed) == len("-x") else "")
        or (_hint_for_name(command, typed, usable) if len(typed) > len("-x") else "")
        or as_value
        or _list_main_options(command, parameters)
    )


def search_options(word: str, options: Sequence[Parameter]) -> list[Match]:
    """Return the options, and the choices of options, that match a name such as `dry-run`."""
    index = Index(_candidates(options), OPTION_SYNONYMS)
    return index.search(index.words(word))


def own_options(options: Sequence[Parameter]) -> list[Parameter]:
    """Return the options that are not global."""
    names = GlobalOptions.__struct_fields__
    return [option for option in options if option.flags and option.name not in names]


def _without_given_arguments(
    typed: str, parameters: Sequence[Parameter], words: Sequence[str]
) -> list[Parameter]:
    """Omit the positional arguments that `words` already has, unless `typed` is the name of one."""
    switches = {flag for param in parameters if param.kind is bool for flag in param.flags}
    count = sum(
        not word.startswith("-")
        and (not previous.startswith("-") or previous in switches or "=" in previous)
        for previous, word in pairwise(["", *words])
    )
    given = [param for param in parameters if not param.flags][:count]
    name = word_stems(typed)
    return [param for param in parameters if param not in given or word_stems(str(param)) == name]


def _list_main_options(command: str, parameters: Sequence[Parameter]) -> str:
    """List the first few options of a command, which are the most important."""
    usage = f"kvctl {command} --help" if command else "kvctl --help"
    flags = [str(option) for option in own_options(parameters)]
    if not flags:
        return f"omit it, or use a global option such as -c, -o or -q; see `{usage}`"
    more = ", ..." if len(flags) > _MAIN_OPTIONS_MAX else ""
    return f"omit it, or use one of: {', '.join(flags[:_MAIN_OPTIONS_MAX])}{more}; see `{usage}`"


def _candidates(parameters: Sequence[Parameter]) -> Iterator[Candidate]:
    for param in parameters:
        is_global = param.name in GlobalOptions.__struct_fields__
        description = param.help if param.flags and not is_global else ""
        yield Candidate(str(param), str(param), description, _MINOR_WEIGHT if is_global else 1.0)
        for choice in param.choices if param.flags else ():
            yield Candidate(f"{param.flags[0]} {choice}", choice, weight=_MINOR_WEIGHT)


def _suggest_matches(matches: Sequence[Match]) -> str:
    """Suggest the best matches, which may be options or a positional argument."""
    texts = [candidate.text for candidate in best_candidates(matches)]
    if texts and not texts[0].startswith("-"):
        return f"pass {texts[0]} as an argument, without an option"
    return _suggest([text for text in texts if text.startswith("-")])


def _suggest(choices: Sequence[str]) -> str:
    return f"did you mean {' or '.join(choices)}?" if choices else ""


def _hint_for_misplaced(
    command: str, unknown: str, options: Sequence[Parameter], words: Sequence[str]
) -> str:
    """Return the hint for an option that comes before the name of its command."""
    if command and command not in COMMANDS:
        return ""
    known = COMMANDS[command].subcommands if command else COMMANDS
    name = next((word for word in words if word in known), "")
    if not name or any(match.is_by_name for match in search_options(unknown, options)):
        return ""
    path = f"{command} {name}".strip()
    return f"put the options of `{path}` after its name; see `kvctl {path} --help`"


def _respellings(typed: str, parameters: Sequence[Parameter], words: Sequence[str]) -> list[str]:
    """Return the options that differ from `typed` only in their case or punctuation.

    If several do, such as -n and -N, those that are already in `words` are omitted.
    """
    name, given = "".join(split_words(typed)), {word.partition("=")[0] for word in words}
    matches, unused = [], []
    for param in parameters:
        flags = [flag for flag in param.flags if "".join(split_words(flag)) == name]
        matches += flags[:1]
        if given.isdisjoint(param.flags):
            unused += flags[:1]
    return unused or matches


def _hint_for_letter(letter: str, parameters: Sequence[Parameter]) -> str:
    """Suggest what a short option means in other tools, or else the options with its initial."""
    options = [param for param in parameters if param.flags and str(param) not in _DESTRUCTIVE]
    for word in SHORT_OPTION_WORDS.get(letter, "").split():
        if named := [match for match in search_options(word, options) if match.is_by_name]:
            return _suggest_matches(named)
    flags = map(str, own_options(options))
    return _suggest([flag for flag in flags if flag.startswith(f"-{letter.lower()}")])


def _hint_for_name(command: str, typed: str, parameters: Sequence[Parameter]) -> Hint:
    """Return the hint for a long option: by name or synonym, by spelling, and then by command.

    A word that occurs only in an option's help is no evidence that the user meant that option.
    """
    name = "-".join(split_words(typed))
    if any(f"--no-{name}" in param.flags for param in parameters):
        return "omit it, because that is the default"
    index = Index(_candidates(parameters), OPTION_SYNONYMS)
    matches = index.search(index.words(typed))
    named = [match for match in matches if match.is_by_name]
    if any(match.is_complete for match in named):
        return _suggest_matches(named)
    if name in ("node", "key") and shows_cluster(command):
        return (hint_for_one_node if name == "node" else hint_for_one_key)(command, name.upper())
    if name in COMMANDS and (hint := _hint_for_other_command(command, name)):
        return hint
    if name in ("all", "nodes", *SHOW_WORDS.split()):
        return ""  # The command already covers everything that it can.
    if name.startswith(_NEGATIONS):
        named = []  # A match for only the rest of the name would do the opposite.
    return (
        ("" if index.knows(name) else _suggest(_misspellings(name, parameters)))
        or _suggest_matches(named)
        or _hint_for_other_command(command, name)
    )


def _misspellings(name: str, parameters: Sequence[Parameter]) -> list[str]:
    """Return the long options of which `name` may be an abbreviation or a typo."""
    # Compare without the dashes, which would make all options look similar.
    known = [flag[2:] for param in parameters for flag in param.flags if flag.startswith("--")]
    longer = [flag for flag in known if flag.startswith(name) and name]
    transposed = [flag for flag in known if sorted(flag) == sorted(name)]
    flags = longer or closest_matches(name, known, SIMILARITY_CUTOFF) or transposed
    return [f"--{flag}" for flag in flags]


def _hint_for_other_command(command: str, name: str) -> str:
    """Suggest a command that does what the option says, as for `get --watch`.

    A mere synonym is likely only if both commands are harmless, or if `heal` undoes this one.
    """
    matches = [
        match
        for match in search_commands(split_words(name))
        if match.is_complete and match.is_by_name
    ]
    if not matches or matches[0].candidate.text == command:
        return ""
    if not command:
        return describe(matches)
    is_named = matches[0].candidate.text == name
    if matches[0].candidate.text == "heal":
        entry = COMMANDS[command.partition(" ")[0]]
        is_about_faults = command == "faults" or entry.step_kind == "fault"
        return describe(matches) if is_named or is_about_faults else ""
    if not is_harmless(name if is_named else command):
        return ""
    return describe([match for match in matches if is_harmless(match.candidate.text)])


def _may_be_value(unknown: str, words: Sequence[str]) -> bool:
    """Return True if an unknown option may have been meant as a value.

    That is likely if it does not look like an option, such as `-5`, or if the key is the only
    positional argument.
    """
    return not _OPTION.fullmatch(unknown) or sum(not word.startswith("-") for word in words) == 1
