"""A few seeds of the search, the habits that once defeated the client, and mutants of it."""

import pytest

from kvctl.client import slow_nodes
from kvctl.client.slow_nodes import SlowNodeDetector
from tests.simulation.slow_nodes import situations
from tests.simulation.slow_nodes.properties import find_violations
from tests.simulation.slow_nodes.run import Run
from tests.simulation.slow_nodes.scenario import VICTIM, Scenario, draw_scenario
from tests.support.probes import OUTDATED_SEED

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
    ("seed", "situation"),
    [
        (301443, situations.older_attempt_times_out_after_a_recovery),
        (301903, situations.older_fence_expires_after_a_recovery),
        (300705, situations.hedge_is_due_before_the_verdict),
        (400424, situations.unanswered_writes_of_a_key_are_at_different_nodes),
        (500921, situations.batch_starts_during_a_topology_refresh),
    ],
)
def test_seed_that_once_failed(seed, situation):
    with pytest.MonkeyPatch.context() as patch:  # Leave out the run without detours.
        occurrences = situation(patch)
        Run(draw_scenario(seed)).observe()
    assert occurrences, OUTDATED_SEED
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
    # With a longer delay, the node would redirect the client, which would hide the mutant.
    scenario = Scenario(gap_s=1.0, delay_s=0.3, episodes=((0.5, 14.0),))
    assert any(violation.startswith(violated) for violation in find_violations(scenario))
