"""A simulation failure exports to a short lab script that opens just before the failing step."""

from __future__ import annotations

import pytest

from kvctl.lab.steps.script import parse_script
from kvctl.lab.steps.settings import parse_settings
from kvctl_node.errors import StoreError
from tests.simulation import mutants
from tests.simulation.lab_export.checked_session import JudgedRun
from tests.simulation.lab_export.export import open_failure, settings_of
from tests.simulation.lab_export.recorded_run import RecordedRun
from tests.simulation.lab_export.replay import Attempt, replay
from tests.simulation.options import Fault, draw_options
from tests.simulation.seeds import run_seed
from tests.simulation.test_mutants import CASES, Case, three_nodes

pytestmark = pytest.mark.slow

STEPS_MAX = 15
SHOWN = (
    mutants.write_quorum_counts_a_node_twice,
    mutants.blocking_read_trusts_r_answers,
    mutants.damaged_copy_counts_as_absence,
    mutants.restored_backup_is_taken_for_a_crash,
    mutants.replacement_supersedes_for_good,
)
"""Mutants that need different kinds of lab steps to reproduce."""


def play(text: str) -> JudgedRun:
    """Run an exported script, checking that nothing fails before the last step."""
    script = parse_script(text)
    *steps, last = [line.text for line in script.lines]
    assert script.here == len(steps)
    run = JudgedRun(script.settings, steps)
    assert run.violation is None, "only the last step should fail"
    run.take(last)
    return run


@pytest.mark.parametrize("case", [seed for seed in CASES if seed.variant in SHOWN], ids=str)
def test_a_planted_bug_is_shown_by_a_few_steps(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        case.variant(patch)
        failing_seed = next(
            seed for seed in case.seeds if run_seed(seed, tamper=case.circumstances).violation
        )
        text = open_failure(case.circumstances(draw_options(failing_seed)))
        assert text is not None
        violation = play(text).violation
    assert violation is not None
    assert len(parse_script(text).lines) <= STEPS_MAX + 1, text
    assert play(text).violation is None, "the script should pass without the mutant"


def test_a_run_ends_with_the_first_promise_that_it_breaks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, a shrunk script could violate another invariant before the step where it opens."""
    mutants.merge_keeps_one_sibling(monkeypatch)
    run = JudgedRun(None, ["put k a --via n1 --blind", "put k b --via n2 --blind", "settle"])
    assert run.violation is not None
    with pytest.raises(StoreError, match="has ended"):
        run.take("time 1s")


def test_a_cluster_that_is_not_healed_need_not_converge() -> None:
    settings = parse_settings(["repair.compare_interval_ms=30000"])
    assert JudgedRun(settings, ["crash n1", "put k a", "settle 60s"]).violation is None


def test_a_run_in_which_all_is_well_breaks_nothing_in_the_lab_either() -> None:
    options = three_nodes(draw_options(2), faults={Fault.KILL: 2, Fault.PARTITION: 1})
    recording = RecordedRun(options)
    recording.play()
    assert recording.violation is None
    replayed = replay(settings_of(options), recording, Attempt())
    assert replayed.violation is None
    requests = sum(line.startswith(("put", "get", "del", "retry")) for line in replayed.lines)
    assert requests > sum(bool(step.key) for step in recording.deeds) / 2
