"""The syntax of the conditions that `Engine.wait` accepts."""

import re

from kvctl.engine.node_selectors import check_names
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

LIVENESS_STATES = ("up", "suspect", "down", "left")
_FORMS = "ready, converged, hints=0, noticed or 'seen n3=down'"
_HINTS = re.compile(r"hints\s*=\s*(\S+)\Z")
_SEEN = re.compile(r"seen\s+(\S+?)\s*=\s*(\S+)\Z")


def parse_seen(text: str) -> tuple[str, str] | None:
    """Return the member and state in a `seen` condition, or None for any other text."""
    matched = _SEEN.match(text.strip())
    return (matched[1], matched[2]) if matched else None


def validate_condition(text: str, names: tuple[str, ...]) -> None:
    """Raise `InvalidRequestError` unless `text` is a condition on a cluster of these nodes."""
    stripped = text.strip()
    if matched := _HINTS.match(stripped):
        if matched.group(1) != "0":
            raise InvalidRequestError(
                f"unsupported hint count {matched.group(1)!r}: only 0 is allowed",
                hint=Advice(
                    "wait for `hints=0` instead, or run {} to count the pending hints", ("hints",)
                ),
            )
    elif matched := _SEEN.match(stripped):
        member, liveness = matched.groups()
        if liveness != "left":  # a node that has left is not in `names`
            check_names(names, [member])
        if liveness not in LIVENESS_STATES:
            raise InvalidRequestError(
                f"unknown gossip state {liveness!r}",
                hint=f"use one of: {', '.join(LIVENESS_STATES)}",
            )
    elif stripped not in ("ready", "converged", "noticed"):
        raise InvalidRequestError(f"unknown condition {text!r}", hint=f"use {_FORMS}")
