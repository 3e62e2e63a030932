"""Events for tests, which name only the fields that matter to them."""

from collections.abc import Mapping
from functools import cache
from typing import Any

import msgspec
from msgspec import inspect

from kvctl.engine.event_parsing import ALL_EVENT_KINDS, UnknownEvent, convert_event
from kvctl_node.protocol.events import NodeEvent

_BLANKS: dict[type, object] = {
    inspect.IntType: 0,
    inspect.FloatType: 0.0,
    inspect.StrType: "",
    inspect.BoolType: False,
    inspect.ListType: [],
    inspect.DictType: {},
    inspect.UnionType: None,
    inspect.TupleType: ["n1", 1],
}


@cache
def blank_fields(kind: str) -> dict[str, object]:
    """Return a zero or empty value for each required field of a kind."""
    if kind == "fault_set":
        return {"fault": "f1", "fault_kind": "link", "links": []}
    info = inspect.type_info(ALL_EVENT_KINDS.get(kind, NodeEvent))
    assert isinstance(info, inspect.StructType)
    return {field.name: _BLANKS[type(field.type)] for field in info.fields if field.required}


def typed_event(
    at_ms: int,
    node: str,
    generation: int,
    seq: int,
    kind: str,
    fields: Mapping[str, Any] | None = None,
    clock: Mapping[str, int] | None = None,
) -> NodeEvent:
    """Return the event that the reader makes of these values. Other fields are zero or empty."""
    common = {"at": at_ms, "node": node, "generation": generation, "seq": seq, "kind": kind}
    document = {**blank_fields(kind), **(fields or {}), **common, "clock": clock}
    event = convert_event(msgspec.json.decode(msgspec.json.encode(document)))
    assert isinstance(event, UnknownEvent) == (kind not in ALL_EVENT_KINDS), event
    return event
