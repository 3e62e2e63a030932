"""Tests for rendering events as a space-time diagram."""

from xml.etree import ElementTree

import pytest

from kvctl.analysis.diagrams.space_time import (
    ClientRow,
    TimelineRow,
    column_nodes,
    diagram_row,
    timeline_svg,
    timeline_text,
)
from kvctl.engine.operator_events import OPERATOR
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, NAMES

COLORS = ["#111111"] * len(NAMES)


def make_event(node: str, kind: str = "member_down", **fields: object) -> NodeEvent:
    return typed_event(BEGAN_MS, node, 1, 1, kind, fields, {node: 1})


@pytest.mark.parametrize(
    ("events", "row"),
    [
        ([make_event("n3", "node_started")], "│  │  ●  │  │  "),
        ([make_event("n2", member="n5")], "│  ●╌╌┼╌╌┼╌╌◇  "),
        ([make_event("n5", "hint_stored", target="n2")], "│  ◇╌╌┼╌╌┼╌╌●  "),
        ([make_event("n1", "peer_reachable", peer="n2")], "●╌╌◇  │  │  │  "),
        ([make_event(node, member="n4") for node in ("n1", "n3", "n5")], "●╌╌┼╌╌●╌╌◇╌╌●  "),
        ([make_event("n1", member="n9")], "●  │  │  │  │  "),
        ([make_event("n1", member="n1")], "●  │  │  │  │  "),
        ([make_event("n9", member="n2")], "│  │  │  │  │  "),
        ([make_event(OPERATOR, member=name) for name in ("n2", "n4")], "│  ◇  │  ◇  │  "),
    ],
)
def test_event_is_drawn_in_its_node_column_and_linked_to_its_subject(
    events: list[NodeEvent], row: str
) -> None:
    assert diagram_row(TimelineRow(0, "", events, events[0]), NAMES, 3) == row


def test_a_row_can_name_its_subject_and_a_row_of_the_clients_has_no_markers() -> None:
    events = [make_event("n1", "peer_reachable", peer="n2"), make_event("n2", peer="n3")]
    about_n2 = TimelineRow(0, "", events, events[0], subject="n2")
    assert diagram_row(about_n2, NAMES, 2) == "●╌◇ │ │ │ "
    assert diagram_row(ClientRow(0, "", ""), NAMES, 2) == "│ │ │ │ │ "


def test_removed_nodes_get_columns_after_the_members() -> None:
    events = [make_event("n10"), make_event("n9", member="n2"), make_event("n2"), make_event("n9")]
    nodes = column_nodes(NAMES, events)
    assert nodes == (*NAMES, "n9", "n10")
    row = TimelineRow(0, "", [events[1]], events[1])
    assert diagram_row(row, nodes, 2) == "│ ◇╌┼╌┼╌┼╌● │ "


def test_text_has_one_line_per_event_with_details() -> None:
    lines = timeline_text([make_event("n2", member="n5", observers=["n1"])], NAMES).splitlines()
    assert len(lines) == 2
    assert lines[0].split() == ["time", *NAMES, "event"]
    assert lines[1].endswith('member_down  member=n5 member_generation=0 observers=["n1"]')


def test_svg_is_well_formed_escaped_and_self_contained() -> None:
    event = make_event("n2", member="n4")
    svg = timeline_svg([TimelineRow(BEGAN_MS, '<b a="&">', [event], event)], NAMES, COLORS)
    root = ElementTree.fromstring(svg)
    texts = [element.text or "" for element in root.iter() if element.tag.endswith("text")]
    assert any('<b a="&">' in text for text in texts)
    assert sum(element.tag.endswith("circle") for element in root.iter()) == 2
    assert "http" not in svg.replace("http://www.w3.org/2000/svg", "")


def test_control_characters_in_keys_are_escaped() -> None:
    assert "\x1b" not in timeline_text([make_event("n1", "put", key="a\x1b[2J")], NAMES)


def test_svg_has_an_arrow_from_a_cause_to_its_effect_across_a_row_of_the_clients() -> None:
    cause = make_event("n1", "put")
    effect = typed_event(BEGAN_MS + 1, "n2", 1, 1, "hint_stored", {}, {"n1": 1, "n2": 1})
    rows = [
        TimelineRow(BEGAN_MS, "", [cause], cause),
        ClientRow(BEGAN_MS, "", ""),
        TimelineRow(BEGAN_MS + 1, "", [effect], effect),
    ]
    elements = list(ElementTree.fromstring(timeline_svg(rows, NAMES, COLORS)).iter())
    markers = [(item.get("cx"), item.get("cy")) for item in elements if item.get("cx")]
    [arrow] = [item for item in elements if item.get("marker-end")]
    assert [(arrow.get(f"x{end}"), arrow.get(f"y{end}")) for end in "12"] == markers
