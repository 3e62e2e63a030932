"""The reader of stored events, which is the only code that sees them untyped.

A log or a recording can come from any release. An event whose kind is unknown, or whose fields do
not fit its kind, becomes an `UnknownEvent`. It keeps its place in the node's sequence and can be
displayed, but no analysis uses its fields.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from kvctl.engine.operator_events import OPERATOR_EVENT_KINDS
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.protocol.events import COMMON_FIELDS, EVENT_KINDS, FaultSet, NodeEvent
from kvctl_node.protocol.link_fault import LinkFault

ALL_EVENT_KINDS = EVENT_KINDS | OPERATOR_EVENT_KINDS
_decode = msgspec.json.Decoder(dict[str, Any]).decode


class UnknownEvent(NodeEvent, frozen=True):
    """An event that this release cannot interpret."""

    logged_kind: str
    logged_fields: dict[str, Any]

    @property
    def kind(self) -> str:
        return self.logged_kind

    def details(self) -> dict[str, Any]:
        return dict(self.logged_fields)


class _Header(msgspec.Struct, frozen=True):
    """The fields without which a document is not an event."""

    at: int
    node: str
    generation: int
    seq: int
    kind: str


def read_event(line: bytes) -> NodeEvent | None:
    """Parse an event line. Return None if it is invalid, for example truncated by a full disk."""
    try:
        return convert_event(_decode(line))
    except DECODE_ERRORS:
        return None


def convert_event(document: Mapping[str, Any]) -> NodeEvent:
    """Return the event for a flat document. Raises `ValidationError` if it has no valid header."""
    header, clock = msgspec.convert(document, _Header), _sanitize_clock(document.get("clock"))
    fields = {**document, "clock": clock}
    try:
        if event_type := ALL_EVENT_KINDS.get(header.kind):
            if event_type is FaultSet:
                fields["fault"] = _fault_fields(document)
            return msgspec.convert(fields, event_type)
    except msgspec.ValidationError:
        pass
    return UnknownEvent(
        header.kind,
        {name: value for name, value in document.items() if name not in COMMON_FIELDS},
        at_ms=header.at,
        node=header.node,
        generation=header.generation,
        seq=header.seq,
        clock=clock,
    )


def _fault_fields(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of the `LinkFault` that a `fault_set` document has flattened."""
    fields = {name: document[name] for name in LinkFault.__struct_fields__ if document.get(name)}
    links = [link.split(">") for link in msgspec.convert(document.get("links"), list[str])]
    if not links:
        fields.setdefault("nodes", [document.get("member", document["node"])])
    return fields | {
        "id": document.get("fault"),
        "kind": document.get("fault_kind"),
        "links": links,
    }


def _sanitize_clock(clock: object) -> dict[str, int]:
    """Return the entries of a raw event clock that map a node name to a positive count."""
    if not isinstance(clock, dict):
        return {}
    return {name: count for name, count in clock.items() if type(count) is int and count > 0}
