"""Tests that run unmodified seeds, and check what a range of seeds covers."""

import math
import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl_node.coordinator import put
from tests.simulation.gossip_scaling import measure
from tests.simulation.options import FOCUSES, MODES, Fault, Transfer, draw_options
from tests.simulation.seeds import format_report, run_options
from tests.simulation.tiny_limits import CONSTANTS, SETTINGS, modules_with
from tests.simulation.world.keys import Kind
from tests.support.probes import OUTDATED_SEED, probe

ROOT = Path(__file__).parents[2]


@pytest.mark.sample("0-dc", ci=["2-expiry", "5-transfers", "6-pruning"])
@pytest.mark.parametrize(("seed", "mode"), list(enumerate(MODES)))
def test_seed_violates_no_invariant(seed: int, mode: str) -> None:
    summary = run_options(draw_options(seed, [mode]))
    assert summary.violation is None, format_report(summary)
    assert summary.outcomes["ok"], "the run completed no requests"


@pytest.mark.long
def test_search_finds_no_violation_and_injects_every_fault() -> None:
    fired: set[Fault] = set()
    for seed in range(300):
        summary = run_options(draw_options(seed))
        assert summary.violation is None, format_report(summary)
        fired |= summary.fired
    assert fired == set(Fault)


@pytest.mark.ci
def test_an_overwrite_that_waits_for_a_successor_until_its_deadline_blames_no_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def is_repeating_rounds(coordinator: put.PutCoordinator, _: object) -> bool:
        return coordinator._state is put._SUPERSEDING and bool(coordinator.id & put.ROUND_BITS)

    deadlines = probe(monkeypatch, put.PutCoordinator, "on_deadline", is_repeating_rounds)
    assert run_options(draw_options(16100773)).violation is None
    assert deadlines, OUTDATED_SEED


@pytest.mark.long
def test_seed_replays_identically_under_another_hash_seed() -> None:
    options = draw_options(3, MODES.keys() - {"dc"})
    program = (
        "import pickle, sys; from tests.simulation.seeds import run_options; "
        "print(run_options(pickle.load(sys.stdin.buffer)).fingerprint)"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONHASHSEED": "1", "PYTHONPATH": os.pathsep.join(sys.path)},
        cwd=ROOT,
        capture_output=True,
        input=pickle.dumps(options),
        check=True,
        timeout=60,
    )
    assert int(result.stdout) == run_options(options).fingerprint


def test_a_range_of_seeds_covers_every_mode() -> None:
    drawn = [draw_options(seed) for seed in range(300)]
    assert {len(options.config().nodes) for options in drawn} == {1, 2, 3, 4, 5, 6, 7}
    assert {len(options.replicas) for options in drawn} == {0, 2, 3}
    assert {options.quorum.mode for options in drawn} == {"strict", "sloppy"}
    assert {options.focus for options in drawn} == {"", *FOCUSES}
    assert {options.durability for options in drawn} == {"os", "fsync"}
    assert {options.is_fault_free for options in drawn} == {False, True}
    assert any(options.ttl_share and options.awake_s for options in drawn)
    assert any(options.slow_motion_s and options.faults for options in drawn)
    assert any(options.ttl_share and len(options.kinds) >= 5 for options in drawn)
    tables = {
        "faults": Fault,
        "kinds": Kind,
        "transfers": Transfer,
        "limits": SETTINGS,
        "constants": CONSTANTS,
    }
    for field, table in tables.items():
        assert {item for options in drawn for item in getattr(options, field)} == set(table)


def test_every_tiny_constant_exists() -> None:
    assert [name for name in CONSTANTS if not modules_with(name)] == []


@pytest.mark.parametrize("members", [10, 40])
def test_gossip_propagates_change_in_logarithmic_rounds(members: int) -> None:
    assert measure(members, changes=3).rounds_worst <= 2 * math.log2(members)
