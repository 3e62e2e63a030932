"""Search for a short run that satisfies an assertion.

The search tries many short random runs, and shrinks the first one that succeeds. If the assertion
requires convergence, every run ends by healing the cluster. The same seed produces the same result
on every platform.
"""

import random
from collections.abc import Callable, Iterator
from typing import NamedTuple

from kvctl.extensions.lab.assertions.parser import Assertion
from kvctl.extensions.lab.search.random_steps import RandomSteps
from kvctl.extensions.lab.search.shrink import shrink_run
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import Settings
from kvctl_node.errors import StoreError

STEPS_MAX = 20
"""The limit on random step draws per run, not counting the final recovery steps."""
FAILURE_DETECTION_S = 10
"""Enough time for nodes to update their liveness views."""
CONVERGENCE_S = 3
DEFAULT_KEY = "cart"
"""The key that clients use if the assertion names none."""


class SearchResult(NamedTuple):
    """The outcome of a search and the work that it took."""

    run: Run | None
    """A run that ends with the assertion satisfied, or None if the search failed."""
    runs: int
    """The number of runs tried."""
    steps: int
    """The total number of steps in those runs."""


def find(
    assertion: Assertion,
    settings: Settings,
    runs_max: int,
    on_step: Callable[[], None] = lambda: None,
) -> SearchResult:
    """Search for a run that satisfies `assertion`, trying at most `runs_max` runs.

    `on_step` is called after every step, including those replayed during shrinking. Raise
    `StoreError` if the assertion names an unknown node.
    """

    def is_satisfied(run: Run) -> bool:
        on_step()
        return assertion.evaluate(run.cluster).holds

    if is_satisfied(Run(settings)):
        return SearchResult(Run(settings), 0, 0)
    steps = 0
    for number in range(1, runs_max + 1):
        run = Run(settings)
        for line in _generate_steps(
            run, assertion, random.Random(f"{settings.seed} find {number}")
        ):
            try:
                run.take(line)
            except StoreError:
                continue
            steps += 1
            if is_satisfied(run):
                return SearchResult(shrink_run(run, is_satisfied), number, steps)
    return SearchResult(None, runs_max, steps)


def _generate_steps(run: Run, assertion: Assertion, rng: random.Random) -> Iterator[str]:
    """Yield random steps for one run, each chosen from the run's current state."""
    generator = RandomSteps(run, assertion.keys or [DEFAULT_KEY], assertion.nodes, rng)
    yield from generator.initial_steps()
    for _ in range(rng.randint(1, STEPS_MAX)):
        yield from generator.next_steps()
    if assertion.nodes:
        yield f"time {FAILURE_DETECTION_S}s"
    if not assertion.needs_convergence:
        return
    yield "heal"
    for host in list(run.cluster.hosts.values()):
        if host.node is None:
            yield f"restart {host.name}"
    yield f"settle {CONVERGENCE_S}s"
