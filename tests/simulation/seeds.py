"""Running a single seed and summarizing the result."""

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
    """The result of a run, in a form that can be passed between processes."""

    options: Options
    violation: Violation | None
    virtual_s: float
    fingerprint: int
    puts: Counter[str]
    """The number of puts with each outcome."""
    reads: int
    deeds: list[Deed]
    fired: set[Fault]
    """The faults that took effect."""


Tamper = Callable[[Options], Options]


def run_seed(seed: int, tamper: Tamper | None = None) -> RunSummary:
    """Run the simulation for a seed, optionally overriding the options that it draws."""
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
    """Format a run's violation, if any, followed by its options and steps."""
    heading = f"seed {outcomes.options.seed}: {outcomes.violation or 'no violations'}"
    steps = [f"{step.at_s:10.4f}  {step.line}" for step in outcomes.deeds]
    return "\n".join((heading, pformat(outcomes.options), *steps))
