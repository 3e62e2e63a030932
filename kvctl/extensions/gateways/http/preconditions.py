"""The `If-Match` and `If-None-Match` headers (RFC 9110, section 13).

A linearizable key's entity tag is its revision, which is a strong validator. Revision 0 stands for
a key that does not exist, and matches neither `*` nor any tag. Other keys have no entity tag,
because no check could stop a concurrent write on another replica.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from aiohttp import web

from kvctl.client.results import GetResult
from kvctl_node.advice import Hint
from kvctl_node.errors import ConditionFailedError, InvalidRequestError

CONDITIONAL_HEADERS: Final = ("If-Match", "If-None-Match", "If-Unmodified-Since")

_TAG: Final = r'(W/)?"([^\x00-\x20"\x7f]*)"'
_TAG_LIST: Final = re.compile(rf"[ \t,]*+(?:{_TAG}[ \t]*+(?:,[ \t,]*+|\Z))+")
_REVISION: Final = re.compile(r"[1-9][0-9]{0,18}")
_REVISION_MAX: Final = (1 << 63) - 1


class _Tags(NamedTuple):
    """The revisions that one header matches."""

    revisions: frozenset[int]
    is_wildcard: bool = False

    def match(self, revision: int) -> bool:
        return revision > 0 if self.is_wildcard else revision in self.revisions


class Preconditions(NamedTuple):
    """The preconditions of a request. A header that is absent is None."""

    if_match: _Tags | None
    if_none_match: _Tags | None

    @classmethod
    def parse(cls, request: web.BaseRequest) -> Preconditions | None:
        """Return the preconditions, or None if there are none. Raises `InvalidRequestError`."""
        if_match = _parse_tags(request, "If-Match", allow_weak=False)
        if_none_match = _parse_tags(request, "If-None-Match", allow_weak=True)
        return cls(if_match, if_none_match) if if_match or if_none_match else None

    @property
    def only_revision(self) -> int | None:
        """The revision that satisfies the preconditions if exactly one does, and otherwise None."""
        if self.if_match is None:
            return 0 if self.if_none_match and self.if_none_match.is_wildcard else None
        revisions = list(filter(self.hold, self.if_match.revisions))
        return revisions[0] if len(revisions) == 1 else None

    def if_match_holds(self, revision: int) -> bool:
        """Return True if `If-Match` is absent or matches the revision."""
        return self.if_match is None or self.if_match.match(revision)

    def if_none_match_holds(self, revision: int) -> bool:
        """Return True if `If-None-Match` is absent or does not match the revision."""
        return self.if_none_match is None or not self.if_none_match.match(revision)

    def hold(self, revision: int) -> bool:
        """Return True if both preconditions hold for the revision."""
        return self.if_match_holds(revision) and self.if_none_match_holds(revision)


def _parse_tags(request: web.BaseRequest, name: str, *, allow_weak: bool) -> _Tags | None:
    """Parse a header. Tags that cannot match any revision are valid, and are omitted."""
    if name not in request.headers:
        return None
    text = ",".join(request.headers.getall(name)).strip(" \t")
    if text == "*":
        return _Tags(frozenset(), is_wildcard=True)
    if not _TAG_LIST.fullmatch(text):
        raise InvalidRequestError(
            f"invalid {name} header {text[:80]!r}",
            hint=f'send `*`, or entity tags with their double quotes, as in `{name}: "7"`',
        )
    return _Tags(
        frozenset(
            int(tag)
            for weak, tag in re.findall(_TAG, text)
            if (allow_weak or not weak) and _REVISION.fullmatch(tag) and int(tag) <= _REVISION_MAX
        )
    )


def precondition_error(current: GetResult) -> ConditionFailedError:
    """Return the error for preconditions that do not hold for the result of a read."""
    state = f"has revision {current.revision}" if current.found else "does not exist"
    error = ConditionFailedError(f"condition failed: the key {state}")
    error.value, error.revision = current.value, current.revision
    return error


def reject_headers(
    request: web.BaseRequest, names: Sequence[str], reason: str, *, hint: Hint
) -> None:
    """Raise `InvalidRequestError` if the request has one of the headers."""
    for name in names:
        if name in request.headers:
            raise InvalidRequestError(f"{name} is not supported {reason}", hint=hint)
