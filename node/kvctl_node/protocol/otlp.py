"""Span export as OTLP JSON, in the format of OpenTelemetry's file exporter.

Each line is one `ExportTraceServiceRequest`. The encoding is the Protocol Buffers JSON mapping,
except that IDs are hexadecimal. 64-bit integers, including all timestamps, are encoded as strings.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Any

import msgspec

SCOPE = "kvctl"
_ERROR = 2
"""`STATUS_CODE_ERROR`."""

AttributeValue = str | bool | int | Sequence[str]


class SpanKind(IntEnum):
    """The OpenTelemetry span kind, with OTLP's numeric values."""

    INTERNAL = 1
    SERVER = 2
    CLIENT = 3


class Span(msgspec.Struct, kw_only=True):
    """A timed unit of work within a trace."""

    process: str
    """The name of the process that did the work."""
    name: str
    id: str
    parent: str = ""
    kind: SpanKind = SpanKind.INTERNAL
    began_ns: int
    """Start time on Python's monotonic clock, which all processes on a host share."""
    ended_ns: int
    attributes: dict[str, AttributeValue] = {}
    links: Sequence[str] = ()
    """The IDs of spans in the same trace that caused this span but did not wait for it."""
    error: str = ""
    asked: list[str] = []
    """The nodes contacted during the span, once per message. Not exported."""


def encode_trace(
    trace_id: str, spans: Iterable[Span], resource: Mapping[str, AttributeValue], *, epoch_ns: int
) -> bytes:
    """Encode the spans of one trace as a JSON line, without the trailing newline.

    `resource` holds the attributes common to all processes. `epoch_ns` is the wall-clock time at
    which the monotonic clock was 0.
    """
    by_process: dict[str, list[dict[str, Any]]] = {}
    for span in spans:
        by_process.setdefault(span.process, []).append(_encode_span(trace_id, span, epoch_ns))
    resource_spans = [
        {
            "resource": {"attributes": _encode_attributes({"service.name": process, **resource})},
            "scopeSpans": [{"scope": {"name": SCOPE}, "spans": encoded}],
        }
        for process, encoded in by_process.items()
    ]
    return msgspec.json.encode({"resourceSpans": resource_spans})


def _encode_span(trace_id: str, span: Span, epoch_ns: int) -> dict[str, Any]:
    encoded: dict[str, Any] = {
        "traceId": trace_id,
        "spanId": span.id,
        "name": span.name,
        "kind": int(span.kind),
        "startTimeUnixNano": str(epoch_ns + span.began_ns),
        "endTimeUnixNano": str(epoch_ns + span.ended_ns),
        "attributes": _encode_attributes(span.attributes),
    }
    if span.parent:
        encoded["parentSpanId"] = span.parent
    if span.links:
        encoded["links"] = [{"traceId": trace_id, "spanId": link} for link in span.links]
    if span.error:
        encoded["status"] = {"code": _ERROR, "message": span.error}
    return encoded


def _encode_attributes(attributes: Mapping[str, AttributeValue]) -> list[dict[str, Any]]:
    return [{"key": key, "value": _encode_value(value)} for key, value in attributes.items()]


def _encode_value(value: AttributeValue) -> dict[str, Any]:
    if isinstance(value, str):
        return {"stringValue": value}
    if isinstance(value, bool):
        return {"boolValue": value}
    if isinstance(value, int):
        return {"intValue": str(value)}
    return {"arrayValue": {"values": [_encode_value(item) for item in value]}}
