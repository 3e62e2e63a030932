"""Tests that a node's statistics do not give away a hidden fault on a client link."""

import random

import pytest

from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.client_messages import ClientGet, GetDone
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.runtime.faults.link_faults import LinkFaults
from kvctl_node.runtime.transport.client_links import ClientLinks
from kvctl_node.runtime.transport.frame_io import TrafficCounters
from tests.unit.node.runtime.runtime_fixtures import ManualClock


@pytest.mark.parametrize("hidden", [False, True])
@pytest.mark.parametrize("effect", [{"drop": True}, {"reset": True}, {"delay_ms": 100}])
def test_only_a_visible_fault_counts_its_drops_and_delays(effect: dict, hidden: bool) -> None:
    faults, traffic = LinkFaults("n1", random.Random(0)), TrafficCounters()
    both_ways = ((CLIENT, "n1"), ("n1", CLIENT))
    faults.activate([LinkFault(id="f1", kind="link", links=both_ways, hidden=hidden, **effect)])
    links = ClientLinks(faults, ManualClock(), LimitsConfig(), traffic, lambda *_: None)

    assert links.filter_requests([(b"app", [ClientGet(1, b"k", deadline_ms=0)])]) == []
    assert links.filter_replies(b"app", [GetDone(2, b"", "n1", ())]) == []
    counted = traffic.dropped.total() + len([*links.visible_delays()])
    assert counted == (0 if hidden else 2)
