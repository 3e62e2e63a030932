"""Lookup of the fields that `--key` and `--value` name, such as `id`, `_id.$oid` or `tags.0`."""

from collections.abc import Iterator
from itertools import islice

import msgspec

from kvctl.transfer.formats.jsonl import Fields, decode_json, parse_fields
from kvctl.transfer.formats.key_template import in_braces
from kvctl.transfer.formats.reader_types import normalize_name, quote_names
from kvctl_node.shell_quoting import shell_join

_LISTED_DEPTH_MAX = 4
_LISTED_PATHS_MAX = 100
_list_decoder = msgspec.json.Decoder(list[msgspec.Raw])

FieldPath = list[tuple[Fields, str]]
"""Each object on the way to a field, with the name that leads on from it."""


def to_raw(value: object) -> msgspec.Raw:
    return msgspec.Raw(msgspec.json.encode(value))


def is_object(raw: msgspec.Raw) -> bool:
    return memoryview(raw)[0] == ord("{")


def is_list(raw: msgspec.Raw) -> bool:
    return memoryview(raw)[0] == ord("[")


def is_scalar(raw: msgspec.Raw) -> bool:
    return memoryview(raw)[0] not in b"{["


def parse_list(raw: msgspec.Raw) -> list[msgspec.Raw]:
    """Return the items of a JSON array. Raise `InvalidRequestError` for any other input."""
    return decode_json(raw, _list_decoder)


def members(raw: msgspec.Raw) -> Fields:
    """Return the members of an object, or the items of an array by index. A scalar has none."""
    if is_list(raw):
        return {str(index): item for index, item in enumerate(parse_list(raw))}
    return parse_fields(raw) if is_object(raw) else {}


def find_field(fields: Fields, path: str) -> msgspec.Raw | None:
    """Return the field at a dot-separated path, or None if there is none.

    At each level, the longest name wins, so a field named `a.b` hides the field `b` of `a`.
    """
    found = _member(fields, path)
    end = len(path)
    while found is None and (end := path.rfind(".", 0, end)) >= 0:
        if (parent := _member(fields, path[:end])) is not None:
            found = find_field(members(parent), path[end + 1 :])
    return found


def enclosing_objects(fields: Fields, path: str) -> FieldPath:
    """Return the steps of the dot-separated path to an existing field."""
    end = len(path)
    while _member(fields, path) is None and (end := path.rfind(".", 0, end)) >= 0:
        name, rest = path[:end], path[end + 1 :]
        parent = _member(fields, name)
        if parent is not None and find_field(children := members(parent), rest) is not None:
            return [(fields, name), *enclosing_objects(children, rest)]
    return [(fields, path)]


def _member(fields: Fields, name: str) -> msgspec.Raw | None:
    if name in fields:
        return fields[name]
    normalized = normalize_name(name)
    matches = [raw for other, raw in fields.items() if normalize_name(other) == normalized]
    return matches[0] if len(matches) == 1 else None


def field_hint(option: str, fields: Fields, prefix: str = "") -> str:
    """Return a hint that lists the paths that `option` could name, with a likely key's first."""
    paths = list(islice(_scalar_paths(fields, prefix, _LISTED_DEPTH_MAX), _LISTED_PATHS_MAX))
    if not paths:
        return ""
    likely = [path for path in paths if {*path.lower().split(".")} & {"key", "id", "_id", "pk"}]
    example = (likely or paths)[0]
    if option == "--key-template":
        return (
            f"put one of the object's fields in braces, {in_braces(example)}: {quote_names(paths)}"
        )
    if option != "--key" or len(example) > _LISTED_PATHS_MAX:
        return f"pass one of the object's fields to {option}: {quote_names(paths)}"
    return (
        f"name the key's field, as in `{shell_join(option, example)}` (found {quote_names(paths)})"
    )


def _scalar_paths(fields: Fields, prefix: str, depth: int) -> Iterator[str]:
    for name, raw in fields.items():
        if is_object(raw) and depth > 1:
            yield from _scalar_paths(parse_fields(raw), f"{prefix}{name}.", depth - 1)
        else:
            yield prefix + name
