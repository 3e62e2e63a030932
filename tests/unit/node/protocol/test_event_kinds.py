"""Tests of the event types, and of their way through a log line and back."""

import json
import re
from pathlib import Path

import pytest

import kvctl_node
from kvctl.analysis.cluster_view.observation import RecordedEvent
from kvctl.engine.event_parsing import ALL_EVENT_KINDS, UnknownEvent, read_event
from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import EVENT_KINDS, KEY_EVENTS, FaultSet
from kvctl_node.protocol.link_fault import LinkFault
from tests.support.events import typed_event

HEADER = {"at": 5, "node": "n1", "generation": 2, "seq": 7, "clock": {"n1": 7}}


def test_nodes_record_every_kind() -> None:
    paths = Path(kvctl_node.__file__).parent.rglob("*.py")
    source = "".join(path.read_text("utf-8") for path in paths if path.parent.name != "protocol")
    created = set(re.findall(r"\b([A-Z]\w+)\(", source))
    assert {event_type.__name__ for event_type in EVENT_KINDS.values()} <= created
    assert EVENT_KINDS.keys() > KEY_EVENTS


@pytest.mark.parametrize("kind", ALL_EVENT_KINDS)
def test_every_kind_survives_a_log_and_a_recording_and_has_a_description(kind: str) -> None:
    event = typed_event(5, "n1", 2, 7, kind, clock={"n1": 7})
    assert list(event.to_document())[:6] == ["at", "node", "generation", "seq", "kind", "clock"]
    assert read_event(event.to_line()) == RecordedEvent.of(event).to_event() == event
    assert describe_action(event)


@pytest.mark.parametrize(
    "fields",
    [
        {"kind": "disk_sang", "song": ["la"]},
        {"kind": "hint_stored", "target": "n2", "count": "many", "queued": 1},
        {"kind": "fault_set", "fault": "f1", "fault_kind": "link", "links": ["n1"]},
        {"kind": "fault_set", "fault": "f1", "fault_kind": "link", "links": 3},
    ],
)
def test_an_event_that_fits_no_type_is_kept_as_it_was_logged(fields: dict[str, object]) -> None:
    event = read_event(json.dumps(HEADER | fields).encode())
    assert isinstance(event, UnknownEvent)
    assert event.to_document() == HEADER | fields


@pytest.mark.parametrize(
    ("fields", "fault"),
    [
        (
            {"fault_kind": "partition", "links": ["n1>n2"]},
            LinkFault(id="f1", kind="partition", links=(("n1", "n2"),)),
        ),
        (
            {"fault_kind": "disk", "links": [], "skew_ms": 0, "disk_full": True},
            LinkFault(id="f1", kind="disk", links=(), nodes=("n1",), disk_full=True),
        ),
    ],
)
def test_a_logged_fault_gains_no_effect_that_its_event_lacks(fields, fault: LinkFault) -> None:
    event = read_event(json.dumps(HEADER | {"kind": "fault_set", "fault": "f1"} | fields).encode())
    assert isinstance(event, FaultSet)
    assert event.fault == fault
    assert ("disk_full" in event.details()) == bool(fault.disk_full)
