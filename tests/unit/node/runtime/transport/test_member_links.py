"""Tests that peer links follow membership changes."""

from __future__ import annotations

from pathlib import Path

import zmq

from kvctl_node.ports import Instant
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.runtime.curve_keys import create_keys, key_path, load_key
from kvctl_node.runtime.transport.peer_links import PeerLinks
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.topology.addresses import AddressBook
from kvctl_node.topology.rebalance_planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change
from tests.unit.node.runtime.runtime_fixtures import make_config, make_keys
from tests.unit.node.topology.cluster_maps import founding_map


def at(seconds: float) -> Instant:
    return Instant(seconds, 0)


def test_link_opens_when_joiner_key_exists_and_closes_after_leave(
    tmp_path: Path,
) -> None:
    config = make_config(("n1", "n2", "n3"))
    keys = make_keys(tmp_path, ("n1", "n2", "n3"))
    addresses, context = AddressBook(config), zmq.Context()
    links = PeerLinks(context, SocketPoll(), config, "n1", load_key(key_path(keys, "n1")), keys)
    links.use_addresses(addresses)
    links.on_tick(at(1.0))
    assert links.next_s() == float("inf")
    founding = founding_map(3)
    new = RingNode("n4", "disk4", host="127.0.0.1", ports=(1, 2, 3))
    plan = plan_rebalance(founding, [*founding.members, new])
    for cluster_map in (founding, plan.first_topology):
        addresses.update(cluster_map)
        links.on_tick(at(10.0))
    assert links.by_peer.keys() == {"n2", "n3"}
    assert links.next_s() == 11.0
    create_keys(keys, ["n4"])
    links.on_tick(at(11.0))
    assert links.by_peer["n4"].spec.peer_port == 2
    assert links.next_s() == float("inf")

    links.by_peer["n4"].connected = True
    addresses.update(cancel_change(plan.first_topology))
    links.on_tick(at(20.0))
    assert "n4" in links.by_peer, "the removed node may still query its status"
    links.by_peer["n4"].connected = False
    links.on_tick(at(21.0))
    assert links.by_peer.keys() == {"n2", "n3"}
    assert links.next_s() == float("inf")
    links.close()
    context.term()
