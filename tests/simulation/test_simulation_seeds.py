"""Runs of the simulation: a few seeds that meet every fault, and those that found something."""

from __future__ import annotations

import math
import os
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from tests.simulation.data_centers import in_centers
from tests.simulation.gossip_scaling import measure
from tests.simulation.options import Fault, draw_options
from tests.simulation.pinned_seeds import PINNED_IN_CENTERS, PINNED_SEEDS
from tests.simulation.seeds import RunSummary, Tamper, explain, run_seed

ROOT = Path(__file__).parents[2]


@cache
def first_run(seed: int, tamper: Tamper | None = None) -> RunSummary:
    """Run a seed once, and share the result among the tests of this module."""
    return run_seed(seed, tamper)


@pytest.mark.parametrize("seed", PINNED_SEEDS)
def test_no_promise_is_broken_in_the_run_of_a_seed(seed: int) -> None:
    outcomes = first_run(seed)
    assert outcomes.violation is None, explain(outcomes)
    assert outcomes.puts or outcomes.reads, "it is idle"


@pytest.mark.parametrize("seed", PINNED_IN_CENTERS)
def test_no_promise_is_broken_in_several_data_centers(seed: int) -> None:
    outcomes = first_run(seed, in_centers)
    assert outcomes.violation is None, explain(outcomes)


def test_every_fault_takes_effect_in_a_pinned_seed() -> None:
    runs = [*map(first_run, PINNED_SEEDS), *(first_run(s, in_centers) for s in PINNED_IN_CENTERS)]
    assert set(Fault) - {fault for run in runs for fault in run.fired} == set()


def test_the_pinned_seeds_cover_both_modes_and_many_cluster_sizes() -> None:
    drawn = [draw_options(seed) for seed in PINNED_SEEDS]
    assert {one.quorum.mode for one in drawn} == {"strict", "sloppy"}
    assert {one.nodes for one in drawn} >= {2, 3, 4, 5, 6}


def test_a_seed_replays_exactly_in_another_process_with_another_hash_seed() -> None:
    program = "from tests.simulation.seeds import run_seed; print(run_seed(20_003).fingerprint)"
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": "1", "PYTHONPATH": os.pathsep.join(sys.path)},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    assert done.stdout.strip() == str(first_run(20_003).fingerprint)


def test_options_are_valid_and_vary_from_seed_to_seed() -> None:
    drawn = [draw_options(seed) for seed in range(300)]
    assert all(len(options.expendable) < options.quorum.w for options in drawn)
    assert {options.nodes for options in drawn} == {2, 3, 4, 5, 6, 7}
    in_several = [in_centers(options) for options in drawn]
    assert {len(options.replicas) for options in in_several} == {2, 3}
    for options in (*drawn, *in_several):
        options.config()  # raises if they contradict each other


@pytest.mark.parametrize("members", [10, 40])
def test_a_change_reaches_everybody_in_few_rounds_of_gossip(members: int) -> None:
    assert measure(members, changes=3).rounds_worst <= 2 * math.log2(members)
