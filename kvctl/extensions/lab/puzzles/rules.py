"""The steps and options that a puzzle forbids.

A rule names a step, such as `crash` or `set add`, or an option, such as `-w`. Rules are compared
with the parsed step, so quotes, aliases and extra dashes do not get around them.
"""

import re
from collections.abc import Sequence
from difflib import get_close_matches

from kvctl.extensions.lab.steps.args import StepError, parse_options, split_words
from kvctl.extensions.lab.steps.grammar import ALIASES, STEPS, parse_step
from kvctl_node.config.suggestions import did_you_mean

CLUSTER_CHANGES = ("set", "-r", "-w", "--mode", "add", "remove", "replace", "capacity")
"""The steps and options that override the `cluster` line, which a strict puzzle forbids."""
_RULE = re.compile(r"set +(?:add|rm)(?![^\s,])|[^\s,]+")


class ForbiddenError(StepError):
    """A line breaks a rule of the puzzle."""


def _flag(option: str) -> str:
    return f"-{option}" if len(option) == 1 else f"--{option}"


_NAMES = [
    *STEPS,
    *{_flag(name): 0 for kind in STEPS.values() for name in parse_options(kind.usage)},
]


def _standard_name(word: str) -> str:
    return _flag(word.lstrip("-")) if word.startswith("-") else ALIASES.get(word, word)


def resembles_rules(text: str) -> bool:
    """Return whether text is a list of steps and options, possibly with typos, instead of prose."""
    words = _RULE.findall(re.sub(r"\([^(]*\)|[`.;]", "", text))
    names = [_standard_name(word) for word in words if word not in ("and", "or", "-", "*")]
    known = [name for name in names if name.islower() and get_close_matches(name, _NAMES, 1, 0.75)]
    return len(known) > len(names) / 2 and names[0] in known


def parse_rules(text: str) -> list[str]:
    """Return the standard names of the steps and options in a list, or raise `StepError`."""
    rules = []
    for word in _RULE.findall(" ".join(text.split())):
        name = _standard_name(word)
        if name not in _NAMES:
            hint = did_you_mean(word, _NAMES) or "run `kvctl help lab steps` to list the steps"
            raise StepError(f"unknown step or option {word!r}", hint)
        rules.append(name)
    return rules


def check_step(line: str, forbidden: Sequence[str]) -> None:
    """Raise `ForbiddenError` if a step breaks a rule, or `StepError` if it is malformed."""
    kind, args = parse_step(line)
    for name in (kind.verb, *map(_flag, args.options)):
        if name in forbidden:
            typed = split_words(line)[0]
            subject = f"{typed} (a synonym for {name})" if ALIASES.get(typed) == name else name
            raise ForbiddenError(
                f"{subject} is not allowed in this puzzle",
                hint=f"solve it without any of these: {', '.join(forbidden)}",
            )
