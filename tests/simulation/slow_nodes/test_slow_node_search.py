"""A few seeds of the search, the habits that once defeated the client, and mutants of it."""

from __future__ import annotations

import pytest

from kvctl.client import slow_nodes
from kvctl.client.slow_nodes import SlowNodeDetector
from tests.simulation.slow_nodes.properties import find_violations
from tests.simulation.slow_nodes.run import Run
from tests.simulation.slow_nodes.scenario import VICTIM, Scenario, draw_scenario

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(12), marks=pytest.mark.ci, id="ci"),
        pytest.param(range(12, 150), marks=pytest.mark.long, id="long"),
    ],
)
def test_seeds_violate_no_property(seeds):
    violations = {seed: find_violations(draw_scenario(seed)) for seed in seeds}
    assert not {seed: found for seed, found in violations.items() if found}


@pytest.mark.parametrize("interface", ["blocking", "batch", "asyncio"])
def test_client_that_idles_stays_away_from_a_slow_node_until_it_recovers(interface):
    observed = Run(Scenario(interface=interface, gap_s=0.25, fault="slow peer links")).observe()
    [key] = observed.first_replicas
    assert observed.failures == 0 and not observed.conflicts
    assert observed.coordinator_changes(key) == 2 and observed.coordinators(key)[-1] == VICTIM


@pytest.mark.parametrize(
    ("interface", "cancel_after_s"), [("asyncio", 0.15), ("asyncio", 0.02), ("blocking", 0.15)]
)
def test_client_that_cancels_its_gets_leaves_a_paused_node(interface, cancel_after_s):
    scenario = Scenario(
        interface=interface, gap_s=0.4, put_share=0.0, cancel_after_s=cancel_after_s, fault="pause"
    )
    observed = Run(scenario).observe()
    assert observed.failures == 1
    assert VICTIM in {get.node for get in observed.requests[-12:]}


@pytest.mark.ci
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(301443, id="older attempts time out after a recovery"),
        pytest.param(301903, id="an older fence expires after a recovery"),
        pytest.param(300705, id="a hedge ends the call before the verdict"),
        pytest.param(400424, id="a write follows the newest unanswered one"),
        pytest.param(500921, id="a batch does not wait for a topology refresh"),
    ],
)
def test_seed_that_once_failed(seed):
    assert not find_violations(draw_scenario(seed))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("owner", "name", "replacement", "violated"),
    [
        (SlowNodeDetector, "_find_stalls", lambda *_: {}, "stalls"),
        (slow_nodes._Suspect, "clear_if_recovered", lambda _: None, "recovery"),
        (SlowNodeDetector, "_discount_gap", lambda *_: None, "coordinator changes"),
    ],
    ids=["no detection", "no recovery", "idle time counts"],
)
def test_search_catches_a_mutant(monkeypatch, owner, name, replacement, violated):
    monkeypatch.setattr(owner, name, replacement)
    scenario = Scenario(gap_s=1.0, episodes=((0.5, 14.0),))
    assert any(violation.startswith(violated) for violation in find_violations(scenario))
