"""Tests that the simulation catches every mutant, normally with its pinned seed."""

import warnings
from inspect import getmembers, isfunction
from itertools import permutations

import pytest

from kvctl.client import Pending
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import QuorumConfig
from tests.simulation import mutants, released_bugs
from tests.simulation.cases import CASES, Case, read_pins, three_nodes
from tests.simulation.options import Action, draw_options
from tests.simulation.seeds import run_options
from tests.simulation.simulation import Simulation


@pytest.mark.sample(every=36, ci="all")
@pytest.mark.parametrize("case", CASES, ids=str)
def test_checkers_catch_mutant(case: Case) -> None:
    pinned = read_pins()[str(case)]
    found = case.search(pinned)
    assert found is not None, f"mutant {case} survived {case.seeds_max} seeds"
    if found[0] != pinned:
        assert run_options(case.options(found[0])).violation is None
        warnings.warn("a seed is outdated; run `python -m tests.simulation.repin`", stacklevel=1)


@pytest.mark.long
@pytest.mark.parametrize("case", CASES, ids=str)
def test_pinned_seed_passes_without_its_mutant(case: Case) -> None:
    assert run_options(case.options(read_pins()[str(case)])).violation is None


def test_every_mutant_has_a_case() -> None:
    defined = {
        function
        for module in (mutants, released_bugs)
        for _, function in getmembers(module, isfunction)
        if function.__module__ == module.__name__ and not function.__name__.startswith("_")
    }
    assert defined <= {case.mutant for case in CASES}
    assert sorted(map(str, CASES)) == sorted(read_pins())


def run_with_dead_forwarder(seed: int) -> int | None:
    """Kill a node whose forwarded puts arrive late, and return the violated invariant, if any."""
    options = three_nodes(
        draw_options(seed),
        nodes=4,
        quorum=QuorumConfig(3, 1, 1, "strict"),
        latency_s=(0.0005, 0.002),
        clients=20,
        think_s=0.2,
        actions={Action.OVERWRITE: 1},
        actions_max=60,
    )
    run = Simulation(options)
    run.client_oracle.is_fault_free = False
    replicas = run.replicas_of(b"k1")
    (forwarder,) = run.hosts.keys() - replicas
    run.set_cuts(set(permutations(replicas, 2)))
    run.network.quality.update({(forwarder, name): LinkQuality(delay_s=0.3) for name in replicas})
    run.time.at(0.4, lambda: run.kill(forwarder))
    run.play()
    return run.violation and run.violation.number


@pytest.mark.ci
def test_client_must_wait_out_dead_forwarder_or_lose_a_later_write() -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Pending, "is_ordered", False)
        seed = next(seed for seed in range(10) if run_with_dead_forwarder(seed) == 22)
    assert run_with_dead_forwarder(seed) is None
