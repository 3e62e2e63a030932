"""Tests for message loss, delay and duplication, alone and in combination."""

import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import DELAY_MAX_MS, LinkFault, decode_faults, encode_faults
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from kvctl_node.runtime.faults.link_faults import LinkFaults
from tests.unit.node.runtime.runtime_fixtures import parse_fault

TO_N2 = (("n1", "n2"),)
MANY = 10_000
shares = st.floats(min_value=0.01, max_value=0.99)
seeds = st.integers(min_value=0, max_value=1 << 30)


def fault(
    number: int = 1, links: tuple[tuple[str, str], ...] = TO_N2, **options: object
) -> LinkFault:
    document = {"id": f"f{number}", "kind": "link", "links": links, **options}
    return parse_fault(document)


def faults_at_n1(*given: LinkFault, seed: int = 0) -> LinkFaults:
    faults = LinkFaults("n1", random.Random(seed))
    faults.activate(given)
    return faults


def send_messages(
    faults: LinkFaults, count: int, peer: str = "n2"
) -> tuple[list[int], dict[int, list[int]]]:
    """Send `count` numbered messages to `peer`; return the immediate ones and the delayed ones."""
    departures = faults.plan_delivery(peer, range(count))
    assert departures is not None
    return departures.immediate, departures.delayed


# ------------------------------------------------------------------ single faults


def test_cut_drops_messages_only_in_its_direction() -> None:
    outward = faults_at_n1(fault(drop=True))
    assert send_messages(outward, 3) == ([], {})
    assert not outward.drops_incoming("n2", 1)
    inward = faults_at_n1(fault(links=(("n2", "n1"),), drop=True))
    assert inward.plan_delivery("n2", [1]) is None
    assert inward.drops_incoming("n2", 4)
    assert not inward.drops_incoming("n3", 4)
    assert [report.hits for report in (*outward.reports(), *inward.reports())] == [3, 4]


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize(("effect", "copies"), [("loss", 0), ("duplicate", 2)])
@settings(max_examples=25, deadline=None)
@given(share=shares, seed=seeds)
def test_loss_and_duplication_match_configured_rate(
    effect: str, copies: int, share: float, seed: int
) -> None:
    faults = faults_at_n1(fault(**{effect: share}), seed=seed)
    immediate, delayed = send_messages(faults, MANY)
    assert immediate == sorted(immediate)
    assert not delayed
    counted = Counter(immediate)
    affected = sum(counted[number] == copies for number in range(MANY))
    assert affected + sum(counted[number] == 1 for number in range(MANY)) == MANY
    # Allow six standard deviations of the binomial distribution, so only a wrong rate fails.
    assert abs(affected - share * MANY) <= 6 * (share * (1 - share) * MANY) ** 0.5
    assert faults.reports()[0].hits == affected


@settings(max_examples=50, deadline=None)
@given(
    delay_ms=st.integers(1, DELAY_MAX_MS),
    jitter_share=st.floats(0, 1),
    count=st.integers(1, 200),
    seed=seeds,
)
def test_delay_stays_within_jitter(
    delay_ms: int, jitter_share: float, count: int, seed: int
) -> None:
    jitter_ms = int(delay_ms * jitter_share)
    faults = faults_at_n1(fault(delay_ms=delay_ms, jitter_ms=jitter_ms), seed=seed)
    immediate, delayed = send_messages(faults, count)
    waits = [0] * bool(immediate) + list(delayed)
    assert all(delay_ms - jitter_ms <= wait_ms <= delay_ms + jitter_ms for wait_ms in waits)
    everything = immediate + [message for waiting in delayed.values() for message in waiting]
    assert sorted(everything) == list(range(count))
    assert all(waiting == sorted(waiting) for waiting in delayed.values())
    assert faults.reports()[0].hits == count


# ------------------------------------------------------------------ several faults


def test_delays_add_up_and_each_fault_counts_message_once() -> None:
    faults = faults_at_n1(fault(1, delay_ms=100), fault(2, delay_ms=20, duplicate=1.0))
    assert send_messages(faults, 2) == ([], {120: [0, 0, 1, 1]})
    assert [report.hits for report in faults.reports()] == [2, 2]


def test_cut_overrides_other_faults_and_only_cuts_count_hits() -> None:
    faults = faults_at_n1(
        fault(1, delay_ms=100, duplicate=1.0), fault(2, drop=True), fault(3, drop=True)
    )
    assert send_messages(faults, 5) == ([], {})
    assert [report.hits for report in faults.reports()] == [0, 5, 5]


def test_duplicates_get_independent_jitter() -> None:
    faults = faults_at_n1(fault(delay_ms=1000, jitter_ms=1000, duplicate=1.0), seed=3)
    immediate, delayed = send_messages(faults, 1)
    assert (len(delayed), immediate) == (2, [])


# ------------------------------------------------------------------ setting and lifting


def test_lifting_one_fault_leaves_others_active() -> None:
    faults = faults_at_n1(fault(1, drop=True), fault(2, delay_ms=10))
    send_messages(faults, 3)
    assert faults.plan_delivery("n3", [1]) is None
    assert faults.cut_peers() == ["n2"]
    faults.activate(faults.reports()[1:])
    assert send_messages(faults, 1) == ([], {10: [0]})
    faults.activate([])
    assert not faults.active
    assert faults.plan_delivery("n2", [1]) is None


# ------------------------------------------------------------------ fault documents


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"loss": 1.5},
        {"loss": -0.1},
        {"duplicate": 2},
        {"delay_ms": -1},
        {"delay_ms": DELAY_MAX_MS + 1},
        {"delay_ms": 10, "jitter_ms": 11},
        {"delay_ms": 0.5},
        {"drop": True, "links": ()},
        {"drop": True, "id": ""},
        {"drop": True, "what": 1},
        {"drop": "yes"},
        {"loss": 1.0, "messages": "letter"},
        {"loss": 1.0, "first": -1},
        {"drop": True, "first": 1},
    ],
    ids=str,
)
def test_invalid_fault_is_rejected(options: dict[str, object]) -> None:
    with pytest.raises(InvalidRequestError):
        parse_fault({"id": "f1", "kind": "link", "links": TO_N2, **options})


def test_faults_round_trip_and_corrupt_file_is_rejected() -> None:
    given = (fault(1, drop=True, expires_ms=7, hits=3), fault(2, delay_ms=5, jitter_ms=5, loss=0.5))
    assert decode_faults(encode_faults(given)) == given
    for corrupted in (b"", encode_faults(given)[:-9], b'{"faults": [{"id": "f1"}]}'):
        with pytest.raises(InvalidRequestError):
            decode_faults(corrupted)


def test_node_keeps_only_its_own_links() -> None:
    links = (("n1", "n2"), ("n3", "n1"), ("n2", "n3"))
    assert fault(links=links, drop=True).at("n1").links == (("n1", "n2"), ("n3", "n1"))
    assert not fault(links=links, drop=True).touches("n4")


# ------------------------------------------------------------------ message filters


def test_filtered_loss_drops_only_first_matching_messages() -> None:
    hint, ack = HandoffPut(1, b"k", b"", b"", 0), HandoffAck(1)
    faults = faults_at_n1(fault(loss=1.0, messages="hint", first=2))
    departures = faults.plan_delivery("n2", [hint, ack, hint, hint])
    assert departures is not None
    assert (departures.immediate, departures.lost) == ([ack, hint], 2)
    assert faults.reports()[0].hits == 2
    assert faults.cut_peers() == []
    assert not faults_at_n1(fault(links=(("n2", "n1"),), loss=1.0, first=1)).drops_incoming("n2", 1)


def test_drop_with_a_message_filter_names_the_flag() -> None:
    with pytest.raises(InvalidRequestError, match="cannot be combined with --kind or --first"):
        parse_fault({"id": "f1", "kind": "link", "links": TO_N2, "drop": True, "first": 1})
