"""Tests for one-way faults between real transports, which drop traffic but stay connected."""

import pytest

from kvctl_node.protocol.peer_messages import Ping
from kvctl_node.runtime.faults import link_delays
from tests.unit.node.runtime.runtime_fixtures import ManualClock, parse_fault, turn_until
from tests.unit.node.runtime.transport.transport_rig import Cluster, assert_served


class Pair:
    """Connected transports for n1 and n2."""

    def __init__(self, cluster: Cluster) -> None:
        self.clock = ManualClock()
        self.served = {name: cluster.serve(name, self.clock) for name in ("n1", "n2")}
        self.n1, self.n2 = (served.transport for served in self.served.values())
        self.received: dict[str, list[int]] = {"n1": [], "n2": []}
        self.links: list[tuple[str, bool]] = []
        turn_until(lambda: len(self.links) == 2, self.turn)

    def turn(self) -> None:
        for transport in (self.n1, self.n2):
            arrivals = transport.receive(2)
            transport.on_tick(self.clock.now())
            transport.links.on_tick(self.clock.now())
            self.links.extend(arrivals.links)
            for frame in arrivals.frames:
                assert frame.messages, "an empty frame would count as liveness evidence"
                for message in frame.messages:
                    assert isinstance(message, Ping)
                    self.received[transport.name].append(message.sequence)

    def send(self, sender: str, *numbers: int) -> None:
        receiver = "n2" if sender == "n1" else "n1"
        self.served[sender].send(**{receiver: [Ping(number, 1, 1, "") for number in numbers]})


@pytest.fixture
def pair(cluster: Cluster) -> Pair:
    return Pair(cluster)


def fault(link: tuple[str, str] = ("n1", "n2"), **options: object) -> dict[str, object]:
    return {"id": "f1", "kind": "link", "links": [link], **options}


def test_one_way_cut_keeps_connection_and_reverse_direction(pair: Pair) -> None:
    pair.n1.faults.activate([parse_fault(fault(drop=True))])
    pair.send("n1", 1, 2)
    pair.send("n2", 3)
    turn_until(lambda: pair.received["n1"] == [3], pair.turn)
    pair.n1.faults.activate([])
    pair.send("n1", 4)
    turn_until(lambda: bool(pair.received["n2"]), pair.turn)
    assert pair.received["n2"] == [4], "messages sent over a cut link are dropped, not delayed"
    assert pair.links.count(("n2", True)) == 1
    assert ("n2", False) not in pair.links
    assert pair.n1.peer_traffic.dropped["link_fault"] == 2


def test_cut_set_only_on_receiver_drops_and_counts_messages(pair: Pair) -> None:
    pair.n2.faults.activate([parse_fault(fault(drop=True))])
    pair.send("n1", 1, 2)
    turn_until(lambda: pair.n2.faults.reports()[0].hits == 2, pair.turn)
    assert pair.received["n2"] == []
    pair.send("n2", 3)
    turn_until(lambda: pair.received["n1"] == [3], pair.turn)


def test_delayed_messages_arrive_in_order_on_time_and_overflow_is_dropped(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = pair.clock
    pair.n1.faults.activate([parse_fault(fault(delay_ms=80))])
    pair.send("n1", 1, 2)
    pair.send("n1", 3)
    with monkeypatch.context() as full:
        full.setattr(link_delays.LinkDelays, "hold", lambda *_: False)
        pair.send("n1", 4)
    assert pair.n1.peer_traffic.dropped["delay_queue_full"] == 1
    clock.at_s = 0.079
    pair.turn()
    assert pair.n1.next_s() == pytest.approx(0.08)
    clock.at_s = 0.08
    turn_until(lambda: len(pair.received["n2"]) == 3, pair.turn)
    assert pair.received["n2"] == [1, 2, 3]
    assert pair.n1.next_s() == float("inf")


def test_new_cut_drops_delayed_messages_in_flight(pair: Pair) -> None:
    slow, cut = parse_fault(fault(delay_ms=20)), parse_fault({**fault(drop=True), "id": "f2"})
    pair.n1.faults.activate([slow])
    pair.send("n1", 1)
    pair.n1.faults.activate([*pair.n1.faults.reports(), cut])
    pair.clock.at_s = 0.02
    pair.turn()
    assert [(report.id, report.hits) for report in pair.n1.faults.reports()] == [
        ("f1", 1),
        ("f2", 1),
    ]
    pair.n1.faults.activate([])
    pair.send("n1", 2)
    turn_until(lambda: bool(pair.received["n2"]), pair.turn)
    assert pair.received["n2"] == [2]


def test_link_faults_do_not_affect_clients(cluster: Cluster, pair: Pair) -> None:
    pair.n1.faults.activate(
        [parse_fault(fault(link, drop=True)) for link in (("n1", "n2"), ("n2", "n1"))]
    )
    assert_served(cluster.client(), pair.served["n1"], 5)


@pytest.mark.parametrize("hidden", [False, True])
def test_the_snapshot_counts_the_effects_of_visible_faults_only(pair: Pair, hidden: bool) -> None:
    pair.n1.faults.activate([parse_fault(fault(delay_ms=100, hidden=hidden))])
    pair.n2.faults.activate([parse_fault(fault(("n2", "n1"), drop=True, hidden=hidden))])
    pair.send("n1", 1)
    pair.send("n2", 2)
    assert [side.faults.reports()[0].hits for side in (pair.n1, pair.n2)] == [1, 1]
    slow, cut = pair.n1.snapshot(), pair.n2.snapshot()
    figures = (
        slow.faults,
        slow.delayed_frames,
        slow.delayed_bytes,
        cut.cut_peers,
        cut.peers.dropped,
    )
    assert [bool(figure) for figure in figures] == [not hidden] * len(figures)
