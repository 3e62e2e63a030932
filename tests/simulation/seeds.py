"""A seed: its run, and what became of it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pprint import pformat

from tests.simulation.options import Fault, Options, draw_options
from tests.simulation.simulation import Simulation
from tests.simulation.world.recording_hosts import Deed
from tests.simulation.world.violation import Violation


@dataclass
class RunSummary:
    """What became of a run, as one process can tell it to another."""

    options: Options
    violation: Violation | None
    virtual_s: float
    fingerprint: int
    puts: Counter[str]
    """How they ended → how many."""
    reads: int
    deeds: list[Deed]
    fired: set[Fault]
    """The faults that took effect."""


Tamper = Callable[[Options], Options]


def run_seed(seed: int, tamper: Tamper | None = None) -> RunSummary:
    """One run."""
    options = draw_options(seed)
    run = Simulation(options if tamper is None else tamper(options))
    run.play()
    keys = run.oracle.keys.values()
    return RunSummary(
        options=run.options,
        violation=run.violation,
        virtual_s=run.time.time_s,
        fingerprint=run.fingerprint,
        puts=Counter(write.outcome.value for key in keys for write in key.writes.values()),
        reads=sum(len(key.reads) for key in keys),
        deeds=run.deeds,
        fired=run.nemesis.fired(),
    )


def explain(outcomes: RunSummary) -> str:
    """What went wrong in a run, and what had been done to the cluster."""
    said = f"seed {outcomes.options.seed}: {outcomes.violation or 'all is well'}"
    deeds = [f"{deed.at_s:10.4f}  {deed.line}" for deed in outcomes.deeds]
    return "\n".join((said, pformat(outcomes.options), *deeds))
