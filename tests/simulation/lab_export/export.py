"""Reproduction of a failed simulation run as a minimal lab script."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from string import ascii_lowercase

import msgspec

from kvctl.extensions.check.shrink import minimize
from kvctl.extensions.lab.search.shrink import play_until, shrink_run
from kvctl.extensions.lab.steps.record_text import format_bytes
from kvctl.extensions.lab.steps.script import HERE
from kvctl.extensions.lab.steps.settings import Settings, parse_settings
from kvctl_node.errors import StoreError
from tests.simulation.lab_export.checked_session import CheckedRun
from tests.simulation.lab_export.recorded_run import RecordedRun
from tests.simulation.lab_export.replay import Attempt, replay
from tests.simulation.options import Options
from tests.simulation.world.keys import Kind, kind_of

SECTIONS = ("timing", "repair", "limits")
SEEDS = range(12)
CLIENT_INVARIANTS = range(33, 38)


class ExportError(Exception):
    """The reason why a run cannot be turned into a lab script."""


def export_failure(options: Options) -> str:
    """Return a lab script that violates the same invariant, or raise `ExportError`.

    The lab opens the script just before its last step, which is the step that fails.
    """
    recording = RecordedRun(options)
    recording.play()
    violation = recording.violation
    if violation is None:
        raise ExportError("the run violates no invariant")
    if kind_of(violation.key) is not Kind.PLAIN:
        raise ExportError("the replay does not support counters, sets or linearizable keys")
    if violation.number in CLIENT_INVARIANTS:
        raise ExportError(f"the replay does not check invariant {violation.number}")
    # The lab validates its settings.
    options = replace(options, clock_entries=max(options.clock_entries, 2 * options.quorum.n + 4))
    keys = dict.fromkeys((format_bytes(violation.key), ""))
    for holds_pings, seed, loses_others, key in product((False, True), SEEDS, (True, False), keys):
        attempt = Attempt(key, loses_others, holds_pings, seed)
        run = replay(lab_settings(options, seed), recording, attempt)
        if run.violation is not None and run.violation.number == violation.number:
            return _format_script(_shrink(run))
    raise ExportError(
        "no replay reproduced the violation; the replay has no scans, restores, sleep, client link "
        "faults or limits below the validated minimums"
    )


def _shrink(run: CheckedRun) -> CheckedRun:
    """Minimize the steps and settings while preserving the violation."""
    assert run.violation is not None
    invariant = run.violation.number

    def has_same_violation(candidate: CheckedRun) -> bool:
        return candidate.violation is not None and candidate.violation.number == invariant

    def with_settings(assignments: Sequence[str]) -> CheckedRun | None:
        try:
            return play_until(
                CheckedRun(parse_settings(assignments)), shrunk.lines, has_same_violation
            )
        except StoreError:  # The remaining settings are inconsistent.
            return None

    shrunk = shrink_run(run, has_same_violation)
    assignments = minimize(
        shrunk.settings.assignments, lambda subset: with_settings(subset) is not None
    )
    return with_settings(assignments) or shrunk


def _format_script(run: CheckedRun) -> str:
    first, *steps, last = run.text.splitlines()
    header = [f"# {line}" for line in str(run.violation).splitlines()]
    lines = (*header, first, *steps, HERE, "# The next step violates the invariant.", last)
    return "".join(f"{line}\n" for line in lines)


def lab_settings(options: Options, seed: int = 0) -> Settings:
    """Return the lab settings that describe the same cluster as `options`."""
    config, defaults = options.config(), parse_settings().config
    quorum = msgspec.structs.asdict(config.quorum)
    assignments = [f"nodes={options.nodes}", *(f"{name}={value}" for name, value in quorum.items())]
    assignments += [f"seed={seed}", f"partitions={config.partitions}"]
    zones = "".join(ascii_lowercase[int(node.zone[1:])] for node in config.nodes if node.zone)
    assignments += [f"zones={zones}"] if zones else []
    assignments += [f"dc={options.centers}"] if options.centers else []
    assignments += [f"replicas.{dc}={factor}" for dc, factor in options.replicas.items()]
    for section in SECTIONS:
        default_values = msgspec.structs.asdict(getattr(defaults, section))
        values = msgspec.structs.asdict(getattr(config, section))
        assignments += [
            f"{section}.{name}={values[name]}"
            for name in values
            if values[name] != default_values[name]
        ]
    return parse_settings(assignments)
