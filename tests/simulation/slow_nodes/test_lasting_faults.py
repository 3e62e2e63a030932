"""A slow node costs no more requests than a dead one, and mutants that make it cost more."""

import pytest

from kvctl_node.coordinator.redirects import Redirector
from kvctl_node.membership.service import MembershipService
from tests.simulation.slow_nodes.lasting_faults import (
    LastingFault,
    draw_fault,
    find_excess_failures,
)

pytestmark = pytest.mark.slow

SLOW_PROPOSER = LastingFault(3, ("n2",), "link", 0.7)
SLOW_LINKS = LastingFault(5, ("n2",), "link", 1.5)
TWO_SLOW_LINKS = LastingFault(5, ("n1", "n2"), "link", 1.5)
TWO_SLOW_DISKS = LastingFault(5, ("n1", "n2"), "disk", 3.0)


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(SLOW_PROPOSER, id="slow proposer"),
        pytest.param(SLOW_LINKS, marks=pytest.mark.ci, id="slow links"),
        pytest.param(TWO_SLOW_LINKS, marks=pytest.mark.ci, id="two slow links"),
        pytest.param(TWO_SLOW_DISKS, marks=pytest.mark.ci, id="two slow disks"),
        *(
            pytest.param(draw_fault(seed), marks=pytest.mark.long, id=f"seed {seed}")
            for seed in range(12)
        ),
    ],
)
def test_slow_node_costs_no_more_than_a_dead_one(fault):
    assert not find_excess_failures(fault)


@pytest.mark.long
@pytest.mark.parametrize(
    ("owner", "name", "replacement", "fault"),
    [
        (Redirector, "_should_redirect", lambda *_: False, SLOW_PROPOSER),
        (MembershipService, "commit_ms", 0, TWO_SLOW_DISKS),
    ],
    ids=["no redirects", "no report of commits"],
)
def test_property_catches_a_mutant(monkeypatch, owner, name, replacement, fault):
    monkeypatch.setattr(owner, name, replacement)
    assert find_excess_failures(fault)
