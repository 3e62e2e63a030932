"""Brings a failed run of the simulation into the lab, and makes it short."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from string import ascii_lowercase

import msgspec

from kvctl.check.shrink import minimize
from kvctl.lab.search.shrink import play_until, shrink_run
from kvctl.lab.steps.message_labels import format_bytes
from kvctl.lab.steps.script import HERE
from kvctl.lab.steps.settings import Settings, parse_settings
from kvctl_node.errors import StoreError
from tests.simulation.lab_export.checked_session import JudgedRun
from tests.simulation.lab_export.recorded_run import RecordedRun
from tests.simulation.lab_export.replay import Attempt, replay
from tests.simulation.options import Options

SECTIONS = ("timing", "repair", "limits")
SEEDS = range(12)


def open_failure(options: Options) -> str | None:
    """The file of a run that breaks the same promise, None if the lab does not get there.

    It opens before the last step, which goes wrong.
    """
    recording = RecordedRun(options)
    recording.play()
    violation = recording.violation
    if violation is None:
        return None
    keys = dict.fromkeys((format_bytes(violation.key), ""))
    for holds_pings, seed, loses_others, key in product((False, True), SEEDS, (True, False), keys):
        attempt = Attempt(key, loses_others, holds_pings, seed)
        run = replay(settings_of(options, seed), recording, attempt)
        if run.violation is not None and run.violation.number == violation.number:
            return _text(_shortest(run))
    return None


def _shortest(run: JudgedRun) -> JudgedRun:
    """The fewest steps, and the fewest settings, with which the same promise is broken."""
    assert run.violation is not None
    promise = run.violation.number

    def is_broken(one: JudgedRun) -> bool:
        return one.violation is not None and one.violation.number == promise

    def with_settings(words: Sequence[str]) -> JudgedRun | None:
        try:
            return play_until(JudgedRun(parse_settings(words)), short.lines, is_broken)
        except StoreError:  # they contradict each other
            return None

    short = shrink_run(run, is_broken)
    words = minimize(short.settings.assignments, lambda some: with_settings(some) is not None)
    return with_settings(words) or short


def _text(run: JudgedRun) -> str:
    first, *steps, last = run.text.splitlines()
    told = [f"# {line}" for line in str(run.violation).splitlines()]
    lines = (*told, first, *steps, HERE, "# The next step goes wrong.", last)
    return "".join(f"{line}\n" for line in lines)


def settings_of(options: Options, seed: int = 0) -> Settings:
    """The cluster of a run, as the first line of a file has it."""
    config, usual = options.config(), parse_settings().config
    quorum = msgspec.structs.asdict(config.quorum)
    words = [f"nodes={options.nodes}", *(f"{name}={value}" for name, value in quorum.items())]
    words += [f"seed={seed}", f"partitions={config.partitions}"]
    zones = "".join(ascii_lowercase[int(one.zone[1:])] for one in config.nodes if one.zone)
    words += [f"zones={zones}"] if zones else []
    words += [f"dc={options.centers}"] if options.centers else []
    words += [f"replicas.{center}={copies}" for center, copies in options.replicas.items()]
    for section in SECTIONS:
        before = msgspec.structs.asdict(getattr(usual, section))
        now = msgspec.structs.asdict(getattr(config, section))
        words += [f"{section}.{name}={now[name]}" for name in now if now[name] != before[name]]
    return parse_settings(words)
