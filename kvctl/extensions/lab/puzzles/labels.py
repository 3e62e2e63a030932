"""The labels in a puzzle's header, and the detection of mistakes in them.

A header line without a label is part of the task, so a mistyped label would silently drop a rule or
reveal a hint. The checks must still accept prose such as "Cause a stale read."
"""

import re
from difflib import get_close_matches
from typing import NamedTuple

from kvctl.extensions.lab.puzzles.rules import resembles_rules
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import InvalidRequestError

HINT, BANNED, ALLOWED = "hint", "not allowed", "allowed"
PHENOMENON, CAUSE = "phenomenon", "cause"
LABELS = (HINT, BANNED, ALLOWED, PHENOMENON, CAUSE)
RULE_LABELS = (BANNED, ALLOWED)
TASK = ""
"""The label of a header line that has none."""
_LABEL = re.compile(r"([A-Za-z][A-Za-z _-]{0,20}):(.*)")
_WRONG_LABELS = dict.fromkeys(("banned", "forbidden", "disallowed", "forbid", "deny"), BANNED)
_SEPARATOR = r" ?[:;=\uff1a] ?| [-\u2013\u2014] "
_LOOSE_RULE = re.compile(
    rf"((?:not[ _-])?[a-z]+)(?: steps| options)?(?:{_SEPARATOR}| )(.+)", re.IGNORECASE
)
_LOOSE_TEXT = re.compile(
    rf"({HINT}|{PHENOMENON}|{CAUSE})(?: ?\d+)?({_SEPARATOR}| )(.+)", re.IGNORECASE
)


class Comment(NamedTuple):
    """A comment's label, in lowercase with single spaces, and the rest of its text."""

    label: str
    text: str

    @property
    def is_unfinished(self) -> bool:
        """Whether the comment's last sentence could continue on the next line."""
        return bool(self.text) and not self.text.endswith((".", "?", "!"))


def parse_comment(line: str) -> Comment:
    """Split a comment line into its label and its text."""
    text = escape_unprintable(" ".join(line.lstrip("#").split()))
    match = _LABEL.fullmatch(text)
    label = " ".join(re.split(r"[ _-]+", match[1].strip().lower())) if match else ""
    if match and label in LABELS:
        return Comment(label, match[2].strip())
    return Comment(TASK, text)


def check_prose(text: str, previous: Comment | None) -> None:
    """Raise `InvalidRequestError` if a header line without a label seems to need one.

    `previous` is the header line above it, or None if the line is the title.
    """
    word = match[1].strip().lower() if (match := _LABEL.fullmatch(text)) else ""
    if label := _closest_label(word):
        raise InvalidRequestError(f"unknown label {word!r}", f"did you mean `# {label}:`?")
    if previous is None:
        # A title such as "Forbidden repair" is not a rule.
        label = intended_rule_label(text) if text.lower().startswith(BANNED) else TASK
    else:
        label = intended_rule_label(text) or _intended_text_label(text, previous)
    if label:
        raise InvalidRequestError(
            f"expected a colon after `{label}`",
            hint=f"start the line with `# {label}:`, or reword it if it is part of the task",
        )
    if previous is not None and text:
        _reject_continuation(text, previous)


def intended_rule_label(text: str) -> str:
    """Return the label of a malformed rule such as `not allowed cut`, or `TASK` for prose."""
    match = _LOOSE_RULE.fullmatch(text)
    label = _closest_label(match[1]) if match else TASK
    return label if match and label in RULE_LABELS and resembles_rules(match[2]) else TASK


def _intended_text_label(text: str, previous: Comment) -> str:
    """Return the label of a malformed hint, phenomenon or cause, or `TASK` for prose."""
    if not (match := _LOOSE_TEXT.fullmatch(text)):
        return TASK
    word, separator, value = match.groups()
    starts_sentence = previous.label != TASK or not previous.is_unfinished
    # Only "cause" is likely to precede a name in prose, as in "Cause Ann to read a stale value."
    precedes_sentence = word.lower() != CAUSE and value.split()[0].istitle()
    if separator != " " or precedes_sentence or (starts_sentence and word.islower()):
        return word.lower()
    return TASK


def _closest_label(word: str) -> str:
    similar = get_close_matches(word.lower(), LABELS, n=1, cutoff=0.85)
    return _WRONG_LABELS.get(word.lower(), "".join(similar))


def _reject_continuation(text: str, previous: Comment) -> None:
    """Raise an error if `text` continues the value of the label on the line above."""
    label, follows_comma = previous.label, previous.text.endswith(",")
    if label in RULE_LABELS and (follows_comma or resembles_rules(text)):
        hint = f"start this line with `# {label}:` too"
        if not resembles_rules(text):
            hint += ", or remove the comma that ends the line above"
    elif label in (HINT, PHENOMENON, CAUSE) and (
        follows_comma or (previous.is_unfinished and re.match(r"[a-z]+\b", text))
    ):
        hint = "join the two lines, or move this one above the labels if it is part of the task"
    elif label == TASK and previous.text.lower() in RULE_LABELS and resembles_rules(text):
        label = previous.text.lower()
        hint = f"write the rule on one line that starts with `# {label}:`"
    else:
        return
    raise InvalidRequestError(f"`{label}:` cannot continue on a second line", hint)
