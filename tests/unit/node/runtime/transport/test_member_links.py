"""Tests that peer links follow membership changes."""

import math
from pathlib import Path

import pytest
import zmq

from kvctl_node.ports import Instant
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.runtime.curve_keys import create_keys, key_path, load_key
from kvctl_node.runtime.transport.peer_links import PeerLinks
from kvctl_node.runtime.transport.poller import SocketPoll
from kvctl_node.topology.addresses import AddressBook
from kvctl_node.topology.rebalance_planning import plan_rebalance
from kvctl_node.topology.transitions import cancel_change
from tests.unit.node.runtime.runtime_fixtures import make_config, make_keys, turn_until
from tests.unit.node.runtime.transport.transport_rig import Cluster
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
    founding = founding_map(3)
    new = RingNode("n4", "disk4", host="127.0.0.1", ports=make_config(("n4",)).nodes[0].ports)
    plan = plan_rebalance(founding, [*founding.members, new])
    for cluster_map in (founding, plan.first_topology):
        addresses.update(cluster_map)
        links.on_tick(at(10.0))
    joiner = links.by_peer["n4"]
    assert (joiner.spec.ports, joiner.server_key) == (new.ports, None)
    create_keys(keys, ["n4"])
    links.on_tick(at(11.0))
    assert joiner.server_key == load_key(key_path(keys, "n4"))

    joiner.connected = True
    addresses.update(cancel_change(plan.first_topology))
    links.on_tick(at(20.0))
    assert "n4" in links.by_peer, "the removed node may still query its status"
    joiner.connected = False
    links.on_tick(at(21.0))
    assert links.by_peer.keys() == {"n2", "n3"}
    links.close()
    context.term()


def test_attempts_back_off_until_the_peer_connects_to_this_node(cluster: Cluster) -> None:
    n1 = cluster.serve("n1").transport
    due_s = [0.0]
    for _ in range(6):
        n1.links.on_tick(at(due_s[-1]))
        due_s.append(n1.links.next_s())
    assert due_s == pytest.approx([0.0, 0.1, 0.3, 0.7, 1.5, 2.5, 3.5])
    n2 = cluster.serve("n2")

    def turn_without_time_passing() -> None:
        n1.links.on_tick(at(2.5))
        n1.receive(5)

    turn_until(lambda: n1.links.by_peer["n2"].connected, turn_without_time_passing, n2.turn)
    assert n1.links.next_s() == math.inf
