"""Tests for the labels of injected faults and recoveries."""

import pytest

from kvctl.analysis.timeline.interventions import interventions
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills


def test_each_command_has_one_label() -> None:
    history = two_kills()
    for node, fault in (("n1", "f1"), ("n2", "f2")):
        history.add(node, 30, "quorum_changed", r=1, w=1, mode="sloppy")
        history.add(node, 31, "fault_lifted", fault=fault)
    assert interventions(history.events) == [
        (to_ms(1), "kill n2", False),
        (to_ms(10), "kill n3", False),
        (to_ms(19), "start n2,n3", True),
        (to_ms(30), "R=1 W=1", False),
        (to_ms(31), "heal", True),
    ]


def test_a_fault_that_expires_while_its_node_is_down_ends_on_time() -> None:
    history = History()
    history.inject("n1", 1, "f1", "disk", disk_full=True, expires_ms=to_ms(5))
    history.add("n1", 30, "fault_lifted", fault="f1", by="expired")
    assert interventions(history.events)[1:] == [(to_ms(5), "heal", True)]


@pytest.mark.parametrize(
    ("kind", "links", "effects", "label"),
    [
        ("isolate", ["n1>n2", "n1>n3"], {"drop": True}, "isolate n1"),
        ("link", ["client>n1"], {"drop": True}, "cut client link"),
        ("link", ["n1>n2"], {"loss": 0.5}, "lossy link"),
        ("link", ["n1>n2"], {}, "faulty link"),  # An older node reports no effects.
        ("disk", [], {"disk_delay_ms": 200}, "slow disk n1"),
        ("disk", [], {"disk_full": True}, "full disk n1"),
        ("clock", [], {"skew_ms": 60_000}, "skewed clock n1"),
    ],
)
def test_a_fault_is_named_after_its_effect(kind, links, effects, label) -> None:
    history = History()
    history.inject("n1", 1, "f1", kind, *links, **effects)
    assert interventions(history.events) == [(to_ms(1), label, False)]


def test_the_expiry_of_a_fault_whose_injection_is_not_logged_ends_when_it_is_reported() -> None:
    history = History()
    history.add("n1", 30, "fault_lifted", fault="f1", by="expired")
    assert interventions(history.events) == [(to_ms(30), "heal", True)]
