"""The field tables on the manual's `json` page.

Each JSON Schema must stand alone, so schemas repeat the descriptions of the fields that they share.
The page describes a shared group of fields once, and refers to it from the other objects. A single
shared field is repeated, so that the reader does not have to look it up.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from tests.unit.manual.docstrings import code_list, lowercase_first

_REPEATED_WORDS_MAX = 7
"""The longest description that is repeated, because a reference would hardly be shorter."""


class Field(NamedTuple):
    name: str
    type: str
    description: str


class JsonObject(NamedTuple):
    section: str
    summary: str
    fields: Sequence[Field]
    base: JsonObject | None = None
    """An object that this one extends, or the form that precedes it in the same section."""


def describe(item: JsonObject, page: Sequence[JsonObject]) -> str:
    """Describe one of the objects on the `page`, leaving shared fields to the first with them."""
    own, sentences = _own_fields(item), [item.summary]
    if item.base:
        sentences.append(_inheritance(item, item.base))
    first = {field: other.section for other in reversed(page) for field in _own_fields(other)}
    shared = defaultdict(list)
    for field in own:
        if first[field] != item.section and len(field.description.split()) > _REPEATED_WORDS_MAX:
            shared[first[field]].append(field)
    shared = {section: fields for section, fields in shared.items() if len(fields) > 1}
    rows = [field for field in own if field not in shared.get(first[field], ())]
    table = ""
    if len(own) > 1 and any(field.description for field in rows):
        table = "\n".join(_table(rows))
    elif rows:
        sentences.append(_field_sentence(rows, is_extension=item.base is not None))
    references = ", and ".join(
        f"{code_list(field.name for field in fields)} as in `{section}`"
        for section, fields in shared.items()
    )
    parts = (" ".join(filter(None, sentences)), table, references and f"It also has {references}.")
    return "\n\n".join(filter(None, parts))


def _own_fields(item: JsonObject) -> list[Field]:
    return [field for field in item.fields if not item.base or field not in item.base.fields]


def _inheritance(item: JsonObject, base: JsonObject) -> str:
    place = "the form above" if base.section == item.section else f"`{base.section}`"
    names = {field.name for field in item.fields}
    missing = [field.name for field in base.fields if field.name not in names]
    exceptions = f" except {code_list(missing)}" if missing else ""
    own = {field.name for field in _own_fields(item)}
    if len(own) < 2:  # A single field continues the sentence.
        ending = "," if own else "."
    elif own.isdisjoint(field.name for field in base.fields):
        ending = ", plus these:"
    else:
        ending = ", with these differences:"
    return f"It has the fields of {place}{exceptions}{ending}"


def _field_sentence(fields: Sequence[Field], *, is_extension: bool) -> str:
    """Describe a single field, or several that need no description, without a table."""
    names = " and ".join(f"{names} (`{kind}`)" for names, kind, _ in _merged(fields))
    subject = "Its only field is" if len(fields) == 1 else "Its fields are"
    ending = f": {lowercase_first(fields[0].description)}" if fields[0].description else "."
    return f"{'plus' if is_extension else subject} {names}{ending}"


def _table(fields: Sequence[Field]) -> Iterator[str]:
    yield from ("| Field | Type | Description |", "| --- | --- | --- |")
    for names, kind, description in _merged(fields):
        yield f"| {names} | `{kind}` | {description} |"


def _merged(fields: Sequence[Field]) -> Iterator[tuple[str, str, str]]:
    """Join the names of adjacent fields that have the same type and description."""
    for (kind, description), group in groupby(fields, key=lambda field: field[1:]):
        yield code_list(field.name for field in group), kind, description
