"""Tests for the load in a node's details."""

from unittest import mock

import pytest

from kvctl.dashboard.widgets import node_detail
from kvctl.dashboard.widgets.node_detail import NodeDetail, node_detail_lines
from tests.unit.dashboard.scripted_load import ScriptedLoad, estimated, served


@pytest.mark.parametrize(
    ("load", "rate", "p99"),
    [
        (ScriptedLoad().run(5, n1=served(70, 2), n2=served(30, 50)), "70/s", "2.0ms"),
        (estimated("ok"), "~300/s", "3.0ms"),
        (ScriptedLoad(), "-", "-"),
    ],
)
def test_a_node_has_its_own_rate_and_latency(load: ScriptedLoad, rate: str, p99: str) -> None:
    lines = [line.plain for line in node_detail_lines(load.context(), "n1")]
    (line,) = [line for line in lines if " p99 " in line]
    assert rate in line.partition(" p99 ")[0].split() and f" p99 {p99} " in line


def test_a_tall_pane_adds_the_nodes_own_chart_to_its_details() -> None:
    context, pane = ScriptedLoad().run(5, n1=served(70), n2=served(30)).context(), mock.Mock()
    with mock.patch.object(node_detail, "last_size", return_value=(80, 60)):
        NodeDetail.paint(pane, context, "n1")
    lines, details = list(pane.show.call_args.args), node_detail_lines(context, "n1")
    assert lines[: len(details)] == details
    assert any(line.plain.endswith(" 70/s ok") for line in lines[len(details) :])
