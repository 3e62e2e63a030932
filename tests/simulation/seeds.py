"""Functions that run a single seed and summarize the result."""

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pprint import pformat

from tests.simulation.options import Fault, Options, draw_options
from tests.simulation.simulation import Simulation
from tests.simulation.world.recording_hosts import RecordedStep
from tests.simulation.world.violation import Violation


@dataclass
class RunSummary:
    """The result of a run."""

    options: Options
    violation: Violation | None
    simulated_s: float
    fingerprint: int
    outcomes: Counter[str]
    """The number of calls with each outcome."""
    steps: list[RecordedStep]
    fired: set[Fault]
    """The faults that took effect."""


OptionsOverride = Callable[[Options], Options]


def run_seed(seed: int, override: OptionsOverride | None = None) -> RunSummary:
    """Run the simulation for a seed, optionally overriding the options that it draws."""
    options = draw_options(seed)
    return run_options(options if override is None else override(options))


def find_violation(seed: int, modes: Collection[str] = ()) -> Violation | None:
    """Run a seed with at least these modes, and return its violation, if any."""
    return run_options(draw_options(seed, modes)).violation


def run_options(options: Options) -> RunSummary:
    """Run one simulation."""
    run = Simulation(options)
    run.play()
    calls = [call for calls in run.client_oracle.calls.values() for call in calls]
    return RunSummary(
        options=run.options,
        violation=run.violation,
        simulated_s=run.time.time_s,
        fingerprint=run.fingerprint,
        outcomes=Counter(call.outcome.value for call in calls),
        steps=run.steps,
        fired=run.nemesis.fired(),
    )


def format_report(summary: RunSummary) -> str:
    """Format a run's violation, if any, followed by its options and steps."""
    heading = f"seed {summary.options.seed}: {summary.violation or 'no violations'}"
    steps = [f"{step.at_s:10.4f}  {step.line}" for step in summary.steps]
    return "\n".join((heading, pformat(summary.options), *steps))
