"""DynamoDB's typed JSON, which wraps each attribute in a type descriptor, as in `{"N": "5"}`.

An object is an item if all of its fields are wrapped, and it is either the record itself or in a
field where DynamoDB puts items. Anywhere else, an object such as `{"S": "small"}` is ordinary data.
"""

import re
from itertools import chain

import msgspec

from kvctl.transfer.formats.json_path import FieldPath, find_field, members, parse_list, to_raw
from kvctl.transfer.formats.jsonl import Fields, parse_fields, value_text
from kvctl.transfer.formats.reader_types import normalize_name
from kvctl_node.errors import InvalidRequestError

_ITEM_FIELDS = ("Item", "NewImage", "OldImage")
"""The fields that hold an item in an export, a request or a stream record."""
_DESCRIPTOR = re.compile(
    rb'\{\s*"(?:[SNB]"\s*:\s*"|(?:[SNB]S|L)"\s*:\s*\[|M"\s*:\s*\{|(?:BOOL|NULL)"\s*:\s*[tf])'
)
_JSON_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")
_DEPTH_MAX = 100
"""DynamoDB itself allows 32 levels."""
_NULL = msgspec.Raw(b"null")


def split_at_item(path: FieldPath) -> tuple[FieldPath, FieldPath]:
    """Return the steps of a path before the first item, and those from that item on, if any."""
    for depth, (fields, _) in enumerate(path):
        if depth and not _is_item_field(*path[depth - 1]):
            continue
        entered = (find_field(*step) for step in path[depth:-1:2])
        if all(raw is not None and _is_wrapped(raw) for raw in chain(fields.values(), entered)):
            return path[:depth], path[depth:]
    return path, []


def without_descriptors(path: FieldPath) -> FieldPath:
    """Return the steps of a path in an item that select an attribute or an element."""
    return path[::2]


def is_binary(path: FieldPath) -> bool:
    """Return True if a path in an item leads to a binary attribute or a binary set's element."""
    fields, name = without_descriptors(path)[-1]
    raw = find_field(fields, name)
    if raw is not None and _is_wrapped(raw):
        return "B" in parse_fields(raw)
    return len(path) > 1 and "BS" in path[-2][0]


def attribute_name(key_path: str) -> str:
    """Return the attribute that a key's path selects, such as `id` for `Item.id.S`."""
    return key_path.rpartition(".")[0].rpartition(".")[2]


def unwrap(raw: msgspec.Raw, depth: int = 0) -> msgspec.Raw:
    """Return an attribute as plain JSON, in which a set is an array and binary data is base64.

    Raise `InvalidRequestError` if it is nested too deeply.
    """
    if not _is_wrapped(raw):
        return raw
    if depth > _DEPTH_MAX:
        raise InvalidRequestError(f"invalid record: an attribute has more than {_DEPTH_MAX} levels")
    [(kind, content)] = parse_fields(raw).items()
    match kind:
        case "NULL":
            return _NULL
        case "N":
            return _number(content)
        case "NS":
            return to_raw([*map(_number, parse_list(content))])
        case "L":
            return to_raw([unwrap(item, depth + 1) for item in parse_list(content)])
        case "M":
            return to_raw(
                {name: unwrap(item, depth + 1) for name, item in members(content).items()}
            )
        case _:
            return content


def _is_item_field(fields: Fields, name: str) -> bool:
    return any(known in fields and known.lower() == normalize_name(name) for known in _ITEM_FIELDS)


def _is_wrapped(raw: msgspec.Raw) -> bool:
    return bool(_DESCRIPTOR.match(memoryview(raw))) and len(parse_fields(raw)) == 1


def _number(raw: msgspec.Raw) -> msgspec.Raw:
    """Return a number with its exact digits. One that JSON cannot spell remains a string."""
    text = value_text(raw) or ""
    return msgspec.Raw(text.encode()) if _JSON_NUMBER.fullmatch(text) else raw
