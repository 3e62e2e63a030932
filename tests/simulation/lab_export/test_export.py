"""What the simulation finds, opens in the lab: a few steps that end before it goes wrong."""

from __future__ import annotations

import pytest

from kvctl.lab.steps.script import parse_script
from kvctl.lab.steps.settings import parse_settings
from kvctl_node.errors import StoreError
from tests.simulation import mutants as variants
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
    variants.write_quorum_counts_a_node_twice,
    variants.blocking_read_trusts_r_answers,
    variants.damaged_copy_counts_as_absence,
    variants.restored_backup_is_taken_for_a_crash,
    variants.replacement_supersedes_for_good,
)
"""Planted bugs that need different steps."""


def play(text: str) -> JudgedRun:
    """All steps of such a file; the last one is left to its reader."""
    script = parse_script(text)
    *steps, last = [line.text for line in script.lines]
    assert script.here == len(steps)
    run = JudgedRun(script.settings, steps)
    assert run.violation is None, "it opens before it goes wrong"
    run.take(last)
    return run


@pytest.mark.parametrize("case", [one for one in CASES if one.variant in SHOWN], ids=str)
def test_a_planted_bug_is_shown_by_a_few_steps(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        case.variant(patch)
        broken = next(
            one for one in case.seeds if run_seed(one, tamper=case.circumstances).violation
        )
        text = open_failure(case.circumstances(draw_options(broken)))
        assert text is not None
        violation = play(text).violation
    assert violation is not None
    assert len(parse_script(text).lines) <= STEPS_MAX + 1, text
    assert play(text).violation is None, "the unbroken store keeps its promise"


def test_a_run_ends_with_the_first_promise_that_it_breaks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else a shorter run could break another one on its way, and open after that."""
    variants.merge_keeps_one_sibling(monkeypatch)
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
    asked = sum(line.startswith(("put", "get", "del", "retry")) for line in replayed.lines)
    assert asked > sum(bool(deed.key) for deed in recording.deeds) / 2
