"""Suggestions for misspelled names on the command line and in files."""

import re
from collections.abc import Collection, Iterable, Mapping

import msgspec

_MESSAGE_REWRITES = (
    (re.compile(r"Object contains unknown field (`.*?`)"), r"unknown field \1"),
    (re.compile(r"Object missing required field (`.*?`)"), r"missing required field \1"),
)
"""Pairs of a msgspec error message about a field and its user-friendly replacement."""
# These patterns are compiled on first use, because every command imports this module.
_UNKNOWN_FIELD = r"unknown field `(.*?)`(?: - at `\$(.*)`)?$"
_PATH_SEGMENT = r"\.(\w+)|\["
"""One segment of the path in a msgspec error: a field name or a subscript."""
_SIMILARITY_MARGIN = 0.1
"""Names that score this much below the best match are not suggested."""


def did_you_mean(wrong: str, known: Iterable[str], cutoff: float = 0.6) -> str:
    """Return a hint that suggests the closest known names, or "" if none is close."""
    matches = closest_matches(wrong, known, cutoff)
    return f"did you mean {' or '.join(f'`{name}`' for name in matches)}?" if matches else ""


def closest_matches(wrong: str, known: Iterable[str], cutoff: float = 0.6) -> list[str]:
    """Return up to three similar names, best match first.

    Names that match clearly worse than the best one are omitted.
    """
    from difflib import SequenceMatcher  # Slow to import, and needed only for errors.

    # A name that is much shorter cannot reach the cutoff, and comparing a huge word is slow.
    known = [name for name in known if 2 * len(name) >= cutoff * len(wrong)]
    ratios = ((SequenceMatcher(None, candidate, wrong).ratio(), candidate) for candidate in known)
    ranked = sorted(ratios, reverse=True)
    return [
        name
        for ratio, name in ranked[:3]
        if ratio >= max(cutoff, ranked[0][0] - _SIMILARITY_MARGIN)
    ]


def simplify_reason(reason: str) -> str:
    """Rewrite a message from `describe_decode_error` without msgspec's jargon."""
    for pattern, replacement in _MESSAGE_REWRITES:
        reason = pattern.sub(replacement, reason)
    return reason.replace(" - at `$.", " in `").replace(" - at `$", " in `")


def unknown_field_hint(
    error: BaseException, kind: type, synonyms: Mapping[str, Collection[str]] | None = None
) -> str:
    """Return a hint for an unknown-field error from decoding a document of type `kind`.

    `synonyms` has the top-level fields that are not merely misplaced if a section contains them,
    each with the fields that the author may have meant. Returns "" for any other kind of error.
    """
    unknown = re.search(_UNKNOWN_FIELD, str(error))
    if unknown is None:
        return ""
    root = current_type = msgspec.inspect.type_info(kind)
    for segment in re.finditer(_PATH_SEGMENT, unknown[2] or ""):
        current_type = _child_type(current_type, segment[1])
    names = _fields(current_type)
    choices = f"use one of these fields: {', '.join(names)}"
    if synonyms and unknown[1] in synonyms:
        meant = [name for name in names if name in synonyms[unknown[1]]]
        return f"did you mean `{meant[0]}`?" if meant else choices
    for section, content in (*names.items(), *_fields(root).items()):
        if unknown[1] in _fields(content):
            return f"move `{unknown[1]}` to the [{section}] section"
    return top_level_hint([unknown[1]], kind) or did_you_mean(unknown[1], names) or choices


def top_level_hint(misplaced: Iterable[str], kind: type) -> str:
    """Return a hint for the names in a section that are top-level settings of `kind`, or "".

    In TOML, a setting that is appended to a file becomes part of the last section.
    """
    fields = _fields(msgspec.inspect.type_info(kind))
    names = [f"`{name}`" for name in misplaced if name in fields and not _is_section(fields[name])]
    return f"move {', '.join(names)} to the top level, above the first section" if names else ""


def _is_section(kind: msgspec.inspect.Type) -> bool:
    if isinstance(kind, msgspec.inspect.ListType | msgspec.inspect.VarTupleType):
        kind = kind.item_type
    return isinstance(kind, msgspec.inspect.StructType | msgspec.inspect.DictType)


def _fields(kind: msgspec.inspect.Type) -> dict[str, msgspec.inspect.Type]:
    """Return a struct's field types by name, or an empty dict for any other type."""
    if not isinstance(kind, msgspec.inspect.StructType):
        return {}
    return {field.encode_name: field.type for field in kind.fields}


def _child_type(kind: msgspec.inspect.Type, field: str | None) -> msgspec.inspect.Type:
    """Return the type of `field`, or the element type of a container if `field` is None."""
    if field is not None:
        return _fields(kind)[field]
    if isinstance(kind, msgspec.inspect.DictType):
        return kind.value_type
    assert isinstance(kind, msgspec.inspect.ListType | msgspec.inspect.VarTupleType)
    return kind.item_type
