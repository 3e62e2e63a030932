"""Tests for the event clock, a bounded vector clock that frames carry to order events."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.event_clock import (
    ENCODED_BYTES_MAX,
    ENTRIES_MAX,
    EVENTS_PER_GENERATION,
    FRAME_ENTRIES_MAX,
    EventClock,
    decode_event_clock,
)
from kvctl_node.protocol.events import NodeEvent

LONGEST_NAME = "n" + "x" * 27


def test_event_stamp_is_not_changed_by_later_events() -> None:
    clock = EventClock("n1")
    stamp = clock.advance()
    clock.advance()
    assert stamp == {"n1": 1}


def test_later_generation_never_reuses_a_counter() -> None:
    earlier, later = EventClock("n1", generation=3), EventClock("n1", generation=4)
    for _ in range(1000):
        last = earlier.advance()["n1"]
    assert later.advance()["n1"] > last
    assert EventClock("n1", generation=1).advance() == {"n1": 1}
    assert EVENTS_PER_GENERATION > 1_000_000


def test_unchanged_clock_from_sender_is_not_decoded_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, other = EventClock("n1"), EventClock("n2")
    other.advance()
    clock.merge("n2", other.encoded)
    monkeypatch.setattr("kvctl_node.protocol.event_clock.decode_event_clock", None)
    clock.merge("n2", bytes(other.encoded))


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 3), st.booleans()), max_size=60))
@example([(0, 1, True), (1, 0, True), (0, 0, True)])  # A round trip.
@example(
    [(0, 1, True), (1, 2, False), (2, 2, True)]
)  # Through a node that emits no event in between.
def test_clock_covers_exactly_the_causal_past(
    steps: list[tuple[int, int, bool]],
) -> None:
    clocks = [EventClock(f"n{index}") for index in range(4)]
    pasts: list[dict[str, int]] = [{} for _ in range(4)]
    for sender, receiver, emits in steps:
        if emits:
            stamp = clocks[sender].advance()
            pasts[sender][f"n{sender}"] = pasts[sender].get(f"n{sender}", 0) + 1
            assert {name: count for name, count in stamp.items() if count} == pasts[sender]
        if sender != receiver:
            clocks[receiver].merge(f"n{sender}", clocks[sender].encoded)
            for name, count in pasts[sender].items():
                pasts[receiver][name] = max(count, pasts[receiver].get(name, 0))
        clocks[receiver].check_invariants()


def test_frame_clock_is_bounded_and_keeps_own_and_latest_entries() -> None:
    clock = EventClock("own")
    clock.advance()
    for index in range(2 * ENTRIES_MAX):
        other = EventClock(f"{LONGEST_NAME}{index:04d}"[-32:], generation=1000)
        other.advance()
        clock.merge(other.name, other.encoded)
    carried = decode_event_clock(clock.encoded)
    assert len(carried) == FRAME_ENTRIES_MAX
    assert carried["own"] == 1
    assert f"{LONGEST_NAME}{2 * ENTRIES_MAX - 1:04d}" in carried
    assert len(clock.encoded) < ENCODED_BYTES_MAX
    assert len(clock.advance()) <= ENTRIES_MAX


@pytest.mark.parametrize(
    "data", [b"\xc1", b"\x93\x01\x02\x03", b"\x81\xa2n1\xff", b"\x81\x01\x02", bytes(5000)]
)
def test_invalid_clock_bytes_are_rejected(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        EventClock("n1").merge("n2", data)


def test_event_clock_includes_entries_received_from_peers() -> None:
    clocks: dict[str, dict[str, int]] = {}

    class Told(SimulatedCluster):
        def on_event(self, name: str, event: NodeEvent) -> None:
            clocks[name] = event.clock

    cluster = Told(3)
    cluster.kill("n3")
    cluster.run_for(10)
    assert clocks["n1"].keys() == clocks["n2"].keys() == {"n1", "n2", "n3"}
