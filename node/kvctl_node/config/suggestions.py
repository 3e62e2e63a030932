"""Names that people typed and nobody knows: what was meant, on the command line and in files."""

from __future__ import annotations

import re
from collections.abc import Iterable

import msgspec

_FIELD_WORDS = (
    (re.compile(r"Object contains unknown field (`.*?`)"), r"unknown field \1"),
    (re.compile(r"Object missing required field (`.*?`)"), r"missing required field \1"),
)
"""What msgspec says of the names in an object → what people say."""
_UNKNOWN_FIELD = re.compile(r"unknown field `(.*?)`(?: - at `\$(.*)`)?$")
_STEP_INTO = re.compile(r"\.(\w+)|\[")
"""In the path of an error: the name of a field, or an element of a list."""
_CLEARLY = 0.1
"""A name that is so much less alike than the nearest one is not meant."""


def did_you_mean(wrong: str, known: Iterable[str], cutoff: float = 0.6) -> str:
    """Return a hint that suggests the closest known names, or "" if none is close."""
    near = nearest(wrong, known, cutoff)
    return f"did you mean {' or '.join(f'`{name}`' for name in near)}?" if near else ""


def nearest(wrong: str, known: Iterable[str], cutoff: float = 0.6) -> list[str]:
    """The names that may be meant: the nearest first, and alone if it clearly is the nearest."""
    from difflib import SequenceMatcher  # only for mistakes: it takes a while to load

    ratios = ((SequenceMatcher(None, one, wrong).ratio(), one) for one in known)
    alike = sorted(ratios, reverse=True)
    return [name for ratio, name in alike[:3] if ratio >= max(cutoff, alike[0][0] - _CLEARLY)]


def plain_reason(reason: str) -> str:
    """What `why_unreadable` says of a file that a person wrote, without a decoder's words."""
    for said, meant in _FIELD_WORDS:
        reason = said.sub(meant, reason)
    return reason.replace(" - at `$.", " in `").replace(" - at `$", " in `")


def hint_for_name(error: BaseException, kind: type) -> str:
    """What to write in place of a name that a document of this type does not have there.

    "" if `error` is about something else.
    """
    unknown = _UNKNOWN_FIELD.search(str(error))
    if unknown is None:
        return ""
    here = msgspec.inspect.type_info(kind)
    for step in _STEP_INTO.finditer(unknown[2] or ""):
        here = _inside(here, step[1])
    names = _fields(here)
    for section, content in names.items():
        if unknown[1] in _fields(content):
            return f"move `{unknown[1]}` to the [{section}] section"
    return did_you_mean(unknown[1], names) or f"use one of these fields: {', '.join(names)}"


def _fields(kind: msgspec.inspect.Type) -> dict[str, msgspec.inspect.Type]:
    """The names in an object, and what each of them holds; none in anything else."""
    if not isinstance(kind, msgspec.inspect.StructType):
        return {}
    return {field.encode_name: field.type for field in kind.fields}


def _inside(kind: msgspec.inspect.Type, field: str | None) -> msgspec.inspect.Type:
    """What a field holds; None is any element."""
    if field is not None:
        return _fields(kind)[field]
    if isinstance(kind, msgspec.inspect.DictType):
        return kind.value_type
    assert isinstance(kind, msgspec.inspect.ListType | msgspec.inspect.VarTupleType)
    return kind.item_type
