"""Simulation runs of the pinned seeds, which cover past failures and every fault type."""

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
    summary = first_run(seed)
    assert summary.violation is None, explain(summary)
    assert summary.puts or summary.reads, "the run completed no requests"


@pytest.mark.parametrize("seed", PINNED_IN_CENTERS)
def test_no_promise_is_broken_in_several_data_centers(seed: int) -> None:
    summary = first_run(seed, in_centers)
    assert summary.violation is None, explain(summary)


def test_every_fault_takes_effect_in_a_pinned_seed() -> None:
    runs = [*map(first_run, PINNED_SEEDS), *(first_run(s, in_centers) for s in PINNED_IN_CENTERS)]
    assert set(Fault) - {fault for run in runs for fault in run.fired} == set()


def test_the_pinned_seeds_cover_both_modes_and_many_cluster_sizes() -> None:
    drawn = [draw_options(seed) for seed in PINNED_SEEDS]
    assert {options.quorum.mode for options in drawn} == {"strict", "sloppy"}
    assert {options.nodes for options in drawn} >= {2, 3, 4, 5, 6}


def test_a_seed_replays_exactly_in_another_process_with_another_hash_seed() -> None:
    program = "from tests.simulation.seeds import run_seed; print(run_seed(20_003).fingerprint)"
    result = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": "1", "PYTHONPATH": os.pathsep.join(sys.path)},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    assert result.stdout.strip() == str(first_run(20_003).fingerprint)


def test_options_are_valid_and_vary_from_seed_to_seed() -> None:
    drawn = [draw_options(seed) for seed in range(300)]
    assert all(len(options.expendable) < options.quorum.w for options in drawn)
    assert {options.nodes for options in drawn} == {2, 3, 4, 5, 6, 7}
    multi_dc = [in_centers(options) for options in drawn]
    assert {len(options.replicas) for options in multi_dc} == {2, 3}
    for options in (*drawn, *multi_dc):
        options.config()  # Raises if the options are inconsistent.


@pytest.mark.parametrize("members", [10, 40])
def test_a_change_reaches_everybody_in_few_rounds_of_gossip(members: int) -> None:
    assert measure(members, changes=3).rounds_worst <= 2 * math.log2(members)
