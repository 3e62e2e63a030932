"""Hints for unknown commands and subcommands."""

import re
from collections.abc import Iterator, Sequence
from functools import cache

from kvctl.cli.error_handler import redact_url
from kvctl.cli.guesses.search import Candidate, Index, Match, best_candidates
from kvctl.cli.guesses.synonyms import COMMAND_SYNONYMS, FILLER_WORDS, SHOW_WORDS, VAGUE_WORDS
from kvctl.cli.registry import ALIASES, COMMANDS
from kvctl.cli.suggestions import equivalent_hint
from kvctl.manual.catalog import find_headings, find_page, find_term
from kvctl.manual.mechanisms import find_mechanism
from kvctl.text.command_hints import CLUSTERLESS_COMMANDS
from kvctl.text.stems import split_words
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.config.suggestions import closest_matches, did_you_mean
from kvctl_node.shell_quoting import shell_join

_TYPO_CUTOFF = 0.8
"""Minimum similarity for a typo: one wrong letter, or two in a long word."""
SIMILARITY_CUTOFF = 0.7
"""Minimum similarity for any suggestion. Unrelated words reach 0.67 (`drain` and `ring`)."""
_ABBREVIATION_CHARS_MIN = 3
_ENDING_CHARS = range(5, 16)
_HEADING_WORDS_MAX = 3
_HARMLESS_WEIGHT = 1.05
_AMBIGUOUS_WEIGHT = 0.8
"""The weight of the commands whose words usually mean something else in a guess."""
_DESTRUCTIVE = ("del", "wipe", "salvage", "node rm", "set rm")
"""The commands that discard data. Only a name or its synonym suggests them, not a summary."""


def hint_for_command(unknown: str, *following: str) -> str:
    """Return the hint for an unknown command, given the arguments that follow it.

    Stronger evidence comes first: fixed hints, a name that is one edit away, the words of names and
    their synonyms, the glossary, the summaries, looser spelling, and finally the manual's headings.
    Meaning precedes loose spelling so that `write` suggests `put` rather than `wait`.
    """
    name = unknown.lower()
    words = _index().words(unknown)
    matches = search_commands(words)
    second = following[0].lower() if following else ""
    is_miscased = name in COMMANDS and not COMMANDS[name].is_group  # `SET k v` means `put`.
    return (
        equivalent_hint(name, second)
        or _swapped_command_hint(name, following)
        or (_hint_for_phrase(name, second) if name not in COMMANDS else "")
        or (equivalent_hint(name, "...") if not is_miscased else "")
        or equivalent_hint(name)
        or equivalent_hint(*split_words(unknown))
        or did_you_mean(name, [known for known in COMMANDS if sorted(known) == sorted(name)], 0)
        or _hint_for_single_edit(name)
        or (describe(_exact(matches)) if len(words) > 1 else "")
        or equivalent_hint("".join(words))
        or equivalent_hint(*words)
        or _hint_for_term(name)
        or describe(matches)
        or _hint_from_manual(name, words_max=len(words))
        or _hint_for_typo(name)
        or (f"did you mean `{second}`?" if second in (*COMMANDS, *ALIASES) else "")
        or _hint_for_ending(name)
        or _hint_from_manual(name, words_max=_HEADING_WORDS_MAX)
        or "run `kvctl --help` to list the commands"
    )


def hint_for_subcommand(group: str, unknown: str, *following: str) -> str:
    """Return the hint for an unknown command of a group, given the arguments that follow it."""
    known, name = COMMANDS[group].subcommands, unknown.lower()
    if "=" in name and "set" in known:
        return f"did you mean `{shell_join(group, 'set', redact_url(unknown))}`?"
    if group == "node" and looks_like_node(name) and following:  # The verb comes last, as in ccm.
        return hint_for_subcommand(group, *following)
    matches = _exact(search_commands([group, *_index().words(unknown)]))
    in_group = [match for match in matches if match.candidate.text.startswith(f"{group} ")]
    return (
        equivalent_hint(group, name)
        or (equivalent_hint(group, "...") if not in_group else "")
        or describe([match for match in matches if match.candidate.text != group])
        or did_you_mean(name, known, cutoff=SIMILARITY_CUTOFF)
        or (f"did you mean `{name}`?" if name in COMMANDS and group == "node" else "")
        or f"use one of: {', '.join(known)}; run `kvctl {group} --help` for details"
    )


def hint_for_one_node(command: str, node: str) -> Hint:
    """Name the commands that show one node, for a command that shows all of them."""
    logs, records = command_arguments("logs", [node]), ("inspect", "--node", node)
    return Advice("{} covers all nodes; for one node, run {} or {}", command.split(), logs, records)


def hint_for_one_key(command: str, key: str) -> Hint:
    """Name the commands that show one key, for a command that shows the whole cluster."""
    where, inspect = command_arguments("where", [key]), command_arguments("inspect", [key])
    return Advice("{} takes no key; for one key, run {} or {}", command.split(), where, inspect)


def shows_cluster(command: str) -> bool:
    """Return True if a command's purpose is to show the state of a cluster."""
    return command in COMMANDS and command not in CLUSTERLESS_COMMANDS and is_harmless(command)


def is_harmless(command: str) -> bool:
    """Return True if a command, such as `config show`, leaves a cluster unchanged by default."""
    group, _, name = command.partition(" ")
    entry = COMMANDS[group]
    return name in entry.harmless_subcommands if name else entry.is_harmless


def looks_like_node(word: str) -> bool:
    return re.fullmatch(r"(?:n|node)-?\d+", word) is not None


def search_commands(words: Sequence[str]) -> list[Match]:
    """Return the commands that match lowercase words, best first."""
    words = [word for word in words if word != "all"]  # It selects nodes or keys, not a command.
    subject = [word for word in words if word not in SHOW_WORDS.split()]
    if subject and subject != list(words):
        return _search_harmless(words, subject)
    matches = _index().search(words)
    specific = [word for word in words if word not in VAGUE_WORDS.split()]
    if 0 < len(specific) < len(words) and not any(match.is_complete for match in matches):
        return search_commands(specific)
    return [
        match for match in matches if match.is_by_name or match.candidate.text not in _DESTRUCTIVE
    ]


def _search_harmless(words: Sequence[str], subject: Sequence[str]) -> list[Match]:
    """Return the commands that show `subject`, whether or not their summaries use the same verb."""
    found = [match for query in (words, subject) for match in _index().search(query)]
    best: dict[str, Match] = {}
    for match in sorted(found, key=lambda match: -match.score):
        if is_harmless(match.candidate.text):
            best.setdefault(match.candidate.text, match)
    return [match for match in best.values() if match.is_complete] or list(best.values())


def _exact(matches: Sequence[Match]) -> list[Match]:
    """Return the matches that cover every word, at least one of them with the command's name."""
    return [match for match in matches if match.is_complete and match.is_by_name]


def describe(matches: Sequence[Match]) -> str:
    """Suggest the best commands with their summaries, or return "" if there are none."""
    choices = [
        f"`{command.text}` ({command.description[0].lower()}{command.description[1:-1]})"
        for command in best_candidates(matches)
    ]
    return f"did you mean {' or '.join(choices)}?" if choices else ""


@cache
def _index() -> Index:
    return Index(_candidates(), COMMAND_SYNONYMS)


def _candidates() -> Iterator[Candidate]:
    for name, entry in COMMANDS.items():
        for path, summary in [
            (name, entry.summary),
            *((f"{name} {command}", summary) for command, summary in entry.subcommands.items()),
        ]:
            weight = _HARMLESS_WEIGHT if is_harmless(path) else 1.0
            if name == "set" or path in ("node", "gateway off"):
                weight *= _AMBIGUOUS_WEIGHT
            yield Candidate(path, path, summary, weight)


def _swapped_command_hint(first: str, following: Sequence[str]) -> str:
    """Suggest the right order if a command follows its node, as in `n1 kill`."""
    if not following or not looks_like_node(first):
        return ""
    command, *rest = following
    if command not in COMMANDS:
        return hint_for_command(command)
    return f"did you mean `{shell_join(command, first, *map(redact_url, rest))}`?"


def _hint_for_phrase(first: str, second: str) -> str:
    """Return the hint for a command of two words, such as `remove node` or `show ring`."""
    if looks_like_node(second):
        matches = _exact(search_commands([*_index().words(first), "node"]))
        alone = {match.candidate for match in _exact(search_commands(_index().words(first)))}
        is_verb = not equivalent_hint(first) and first not in SHOW_WORDS.split()
        return describe([match for match in matches if is_verb and match.candidate in alone])
    if not re.fullmatch(r"[a-z][a-z-]*", second):
        return ""
    matches = search_commands(_index().words(f"{first} {second}"))
    complete = describe([match for match in matches if match.is_complete])
    is_generic = first in (*FILLER_WORDS.split(), *SHOW_WORDS.split())
    if is_generic and second in ("keys", "nodes", "clusters"):
        return equivalent_hint(second)
    if first in FILLER_WORDS.split():
        is_command = second in (*COMMANDS, *ALIASES)
        return complete or (f"did you mean `{second}`?" if is_command else hint_for_command(second))
    if first in SHOW_WORDS.split():
        return describe(_exact(matches)) or _hint_for_term(second) or complete
    is_verb_last = second in COMMANDS and not equivalent_hint(first)  # as in `network heal`
    return (
        complete
        or _hint_for_term(f"{first} {second}")
        or (f"did you mean `{second}`?" if is_verb_last else "")
    )


def _hint_for_term(name: str) -> str:
    """Return the hint for a mechanism, a glossary term or a page, with a command that shows it."""
    mechanism, term = find_mechanism(name), find_term(name)
    if not (mechanism or term or find_page(name)):
        return ""
    manual = shell_join("kvctl", "help", *split_words(name))
    if matches := _exact(search_commands(_index().words(name))):
        return f"{describe(matches)} See also `{manual}`"
    examples = [mechanism.command if mechanism else "", term.example if term else ""]
    commands = [f"`{line}`" for line in dict.fromkeys(examples) if line.startswith("kvctl ")]
    if not commands:
        return f"run `{manual}` to read about it"
    return f"try {' or '.join(commands)}, or run `{manual}` to read about it"


def _hint_for_single_edit(name: str) -> str:
    """Suggest the commands that are one edit away, harmless ones first.

    A word with a meaning of its own, such as `step`, is not taken for a typo of `stop`. A typo
    seldom changes the first letter, so `sing` is not one of `ring`.
    """
    near = [
        known
        for known in COMMANDS
        if len(known) >= _ABBREVIATION_CHARS_MIN
        and known not in _DESTRUCTIVE
        and known[0] == name[:1]
        and _is_one_edit_apart(name, known)
    ]
    if not near or _has_meaning(name):
        return ""
    if len(name) >= _ABBREVIATION_CHARS_MIN:  # `stat` is more likely `status` than `start`.
        longer = [known for known in COMMANDS if known.startswith(name) and known not in near]
        near += filter(is_harmless, longer)
    near.sort(key=lambda known: not is_harmless(known))
    return f"did you mean {' or '.join(f'`{known}`' for known in near)}?"


def _has_meaning(name: str) -> bool:
    """Return True for a term, a synonym or a word of a summary. Sharing a stem is not enough."""
    texts = [*COMMAND_SYNONYMS.values(), *(command.description for command in _candidates())]
    words = split_words(" ".join(texts))
    return name in words or name.removesuffix("s") in words or bool(_hint_for_term(name))


def _is_one_edit_apart(first: str, second: str) -> bool:
    """Return True if one letter was inserted, omitted or replaced."""
    while first and second and first[0] == second[0]:
        first, second = first[1:], second[1:]
    return first != second and (first[1:] in (second, second[1:]) or first == second[1:])


def _hint_for_typo(name: str) -> str:
    """Return the hint for an abbreviated or misspelled command or synonym.

    Harmless commands are preferred. A word such as `unwipe` is not a typo of its opposite.
    """
    if len(name) >= _ABBREVIATION_CHARS_MIN:
        longer = [known for known in COMMANDS if known.startswith(name)]
        if hint := did_you_mean(name, longer, cutoff=0):
            return hint
    harmless = [known for known in COMMANDS if is_harmless(known) and known[0] == name[:1]]
    names = [known for known in (*COMMANDS, *ALIASES) if f"un{known}" != name]
    synonyms = [word for word in " ".join(COMMAND_SYNONYMS.values()).split() if word[0] == name[:1]]
    return (
        did_you_mean(name, harmless, cutoff=SIMILARITY_CUTOFF)
        or did_you_mean(name, names, cutoff=_TYPO_CUTOFF)
        or describe(search_commands(closest_matches(name, synonyms, _TYPO_CUTOFF)[:1]))
    )


def _hint_for_ending(name: str) -> str:
    """Suggest a harmless command for the end of a compound, as in `tablehistograms`."""
    for length in reversed(range(_ENDING_CHARS.start, min(len(name), _ENDING_CHARS.stop))):
        matches = _exact(search_commands([name[-length:]]))
        if matches and is_harmless(matches[0].candidate.text):
            return describe(matches[:1])
    return ""


def _hint_from_manual(name: str, *, words_max: int) -> str:
    """Suggest a section of the manual with `name` in a heading of at most `words_max` words."""
    headings = [
        found for found in find_headings(name) if len(split_words(found.title)) <= words_max
    ]
    return f"run `{headings[0].command}` to read about it" if headings else ""
