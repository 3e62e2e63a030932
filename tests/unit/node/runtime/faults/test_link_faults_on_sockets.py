"""Faults between two real transports: silence without a closed connection, one way at a time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientDescribe, QuorumSet
from kvctl_node.protocol.peer_messages import Ping
from kvctl_node.runtime.faults import link_delays
from tests.unit.node.runtime.runtime_fixtures import (
    StandingClock,
    client_of,
    make_config,
    make_keys,
    open_transport,
    parse_fault,
    wait_until,
)


class Pair:
    """n1 and n2, linked."""

    def __init__(self, directory: Path) -> None:
        self.config = make_config(("n1", "n2"))
        self.keys = make_keys(directory, ("n1", "n2"))
        self.clock = StandingClock()
        self.n1 = open_transport(self.config, self.keys, "n1", self.clock)
        self.n2 = open_transport(self.config, self.keys, "n2", self.clock)
        self.heard: dict[str, list[int]] = {"n1": [], "n2": []}
        self.links: list[tuple[str, bool]] = []
        wait_until(lambda: len(self.links) == 2, self.turn)

    def turn(self) -> None:
        for transport in (self.n1, self.n2):
            arrivals = transport.receive(2)
            transport.on_tick(self.clock.now())
            self.links.extend(arrivals.links)
            for frame in arrivals.frames:
                assert frame.messages, "an empty frame would pass for a sign of life"
                for message in frame.messages:
                    assert isinstance(message, Ping)
                    self.heard[transport.name].append(message.sequence)

    def send(self, sender: str, *numbers: int) -> None:
        outbox = Outbox()
        receiver = "n2" if sender == "n1" else "n1"
        for number in numbers:
            outbox.send(receiver, Ping(number, 1, 1, ""))
        (self.n1 if sender == "n1" else self.n2).send(outbox)

    def close(self) -> None:
        self.n1.close()
        self.n2.close()


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    made = Pair(tmp_path)
    yield made
    made.close()


def fault(link: tuple[str, str] = ("n1", "n2"), **options: object) -> dict[str, object]:
    return {"id": "f1", "kind": "link", "links": [link], **options}


def test_a_link_cut_one_way_still_carries_the_other_and_stays_connected(pair: Pair) -> None:
    pair.n1.faults.put_in_force([parse_fault(fault(drop=True))])
    pair.send("n1", 1, 2)
    pair.send("n2", 3)
    wait_until(lambda: pair.heard["n1"] == [3], pair.turn)
    pair.n1.faults.put_in_force([])
    pair.send("n1", 4)
    wait_until(lambda: bool(pair.heard["n2"]), pair.turn)
    assert pair.heard["n2"] == [4], "what was sent over the cut link is gone, not late"
    assert pair.links.count(("n2", True)) == 1
    assert ("n2", False) not in pair.links
    assert pair.n1.peer_traffic.dropped["link_fault"] == 2


def test_a_cut_that_only_the_receiver_knows_holds_as_well_and_counts_there(pair: Pair) -> None:
    pair.n2.faults.put_in_force([parse_fault(fault(drop=True))])
    pair.send("n1", 1, 2)
    wait_until(lambda: pair.n2.faults.reports()[0].hits == 2, pair.turn)
    assert pair.heard["n2"] == []
    pair.send("n2", 3)
    wait_until(lambda: pair.heard["n1"] == [3], pair.turn)


def test_delayed_messages_arrive_in_order_and_not_early_and_what_is_too_much_is_lost(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = pair.clock
    pair.n1.faults.put_in_force([parse_fault(fault(delay_ms=80))])
    pair.send("n1", 1, 2)
    pair.send("n1", 3)
    with monkeypatch.context() as full:
        full.setattr(link_delays.LinkDelays, "hold", lambda *_: False)
        pair.send("n1", 4)
    assert pair.n1.peer_traffic.dropped["delay_queue_full"] == 1
    clock.at_s = 0.079
    pair.turn()
    assert pair.n1.next_wakeup_s(clock.now()) == pytest.approx(0.001)
    clock.at_s = 0.08
    wait_until(lambda: len(pair.heard["n2"]) == 3, pair.turn)
    assert pair.heard["n2"] == [1, 2, 3]
    assert pair.n1.next_wakeup_s(clock.now()) is None


def test_a_cut_made_meanwhile_stops_messages_that_are_under_way(pair: Pair) -> None:
    slow, cut = parse_fault(fault(delay_ms=20)), parse_fault({**fault(drop=True), "id": "f2"})
    pair.n1.faults.put_in_force([slow])
    pair.send("n1", 1)
    pair.n1.faults.put_in_force([*pair.n1.faults.reports(), cut])
    pair.clock.at_s = 0.02
    pair.turn()
    assert [(one.id, one.hits) for one in pair.n1.faults.reports()] == [("f1", 1), ("f2", 1)]
    pair.n1.faults.put_in_force([])
    pair.send("n1", 2)
    wait_until(lambda: bool(pair.heard["n2"]), pair.turn)
    assert pair.heard["n2"] == [2]


def test_clients_are_served_whatever_the_faults(pair: Pair) -> None:
    pair.n1.faults.put_in_force(
        [parse_fault(fault(link, drop=True)) for link in (("n1", "n2"), ("n2", "n1"))]
    )
    client = client_of(pair.config, pair.keys, "n1")
    client.send([ClientDescribe(5)])
    answers: list[object] = []

    def turn() -> None:
        outbox = Outbox()
        for identity, requests in pair.n1.receive(2).requests:
            for request in requests:
                outbox.reply(identity, QuorumSet(request.id))
        pair.n1.send(outbox)
        answers.extend(client.replies() or [])

    wait_until(lambda: bool(answers), turn)
    assert answers == [QuorumSet(5)]
    client.close()
