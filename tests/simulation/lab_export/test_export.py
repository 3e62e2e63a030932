"""Tests that a simulation failure is exported as a short lab script.

The lab must open the script just before the failing step.
"""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl_node.errors import StoreError
from tests.simulation import mutants
from tests.simulation.__main__ import main
from tests.simulation.cases import CASES, Case, read_pins, three_nodes
from tests.simulation.lab_export.checked_session import CheckedRun
from tests.simulation.lab_export.export import export_failure, lab_settings
from tests.simulation.lab_export.recorded_run import RecordedRun
from tests.simulation.lab_export.replay import Attempt, replay
from tests.simulation.options import Fault, draw_options
from tests.simulation.simulation import Simulation
from tests.simulation.world.violation import Violation

pytestmark = pytest.mark.slow

STEPS_MAX = 25
EXPORTED_MUTANTS = (
    mutants.write_quorum_counts_a_node_twice,
    mutants.blocking_read_repairs_only_r_replicas,
    mutants.corrupt_record_counts_as_absent,
    mutants.restored_backup_treated_as_restart,
    mutants.replacement_supersedes_permanently,
)
"""Mutants that need different kinds of lab steps to reproduce."""


def run_script(text: str) -> CheckedRun:
    """Run an exported script, checking that nothing fails before the last step."""
    script = parse_script(text)
    *steps, last = [line.text for line in script.lines]
    assert script.here == len(steps)
    run = CheckedRun(script.settings, steps)
    assert run.violation is None, "only the last step should fail"
    run.take(last)
    return run


@pytest.mark.long
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[] if case.mutant is EXPORTED_MUTANTS[0] else [pytest.mark.long])
        for case in CASES
        if case.mutant in EXPORTED_MUTANTS
    ],
    ids=str,
)
def test_mutant_failure_exports_to_short_script(
    case: Case, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing_seed, _ = case.search(read_pins()[str(case)])
    with monkeypatch.context() as patch:
        case.mutant(patch)
        text = export_failure(case.options(failing_seed))
        violation = run_script(text).violation
    assert violation is not None
    assert len(parse_script(text).lines) <= STEPS_MAX + 1, text
    assert run_script(text).violation is None, "the script should pass without the mutant"


def test_command_explains_why_it_wrote_no_script(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(Simulation, "_play", Mock(side_effect=Violation(31, b"counter:1", "")))
    assert main(["--seed", "0", "--lab", str(tmp_path / "failure.lab")]) == 1
    assert "cannot export a lab script: the replay does not support" in capsys.readouterr().err
    assert not any(tmp_path.iterdir())


def test_run_stops_at_first_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run must stop at its first violation.

    If it continued, a shrunk script could violate another invariant before the step at which the
    lab opens it.
    """
    mutants.merge_keeps_one_sibling(monkeypatch)
    run = CheckedRun(None, ["put k a --via n1 --blind", "put k b --via n2 --blind", "settle"])
    assert run.violation is not None
    with pytest.raises(StoreError, match="has ended"):
        run.take("time 1s")


def test_unhealed_cluster_is_not_required_to_converge() -> None:
    settings = parse_settings(["repair.compare_interval_ms=30000"])
    assert CheckedRun(settings, ["crash n1", "put k a", "settle 60s"]).violation is None


def test_passing_run_also_passes_in_the_lab() -> None:
    options = three_nodes(draw_options(2), faults={Fault.KILL: 2, Fault.PARTITION: 1})
    recording = RecordedRun(options)
    recording.play()
    assert recording.violation is None
    replayed = replay(lab_settings(options), recording, Attempt())
    assert replayed.violation is None
    requests = sum(line.startswith(("put", "get", "del", "retry")) for line in replayed.lines)
    assert requests > sum(bool(step.key) for step in recording.steps) / 2
