"""Search for a short run that satisfies an assertion.

The search tries many short random runs, and shrinks the first one that succeeds. If the assertion
requires convergence, every run ends by healing the cluster. The same seed produces the same result
on every platform.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from typing import NamedTuple

from kvctl.lab.assertions.parser import Claim
from kvctl.lab.search.random_steps import RandomSteps
from kvctl.lab.search.shrink import shorten
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.settings import Settings
from kvctl_node.errors import StoreError

STEPS_MAX = 20
"""The limit on random step draws per run, not counting the final recovery steps."""
NOTICING_S = 10
"""Enough time for nodes to update their liveness views."""
SETTLING_S = 3
KEY = "cart"
"""The key that clients use if the assertion names none."""


class Way(NamedTuple):
    """The outcome of a search and the work that it took."""

    run: Run | None
    """A run that ends with the assertion satisfied, or None if the search failed."""
    runs: int
    """The number of runs tried."""
    steps: int
    """The total number of steps in those runs."""


def find(
    claim: Claim, settings: Settings, runs_max: int, on_step: Callable[[], None] = lambda: None
) -> Way:
    """Search for a run that satisfies `assertion`, trying at most `runs_max` runs.

    `on_step` is called after every step, including those replayed during shrinking. Raise
    `StoreError` if the assertion names an unknown node.
    """

    def is_satisfied(run: Run) -> bool:
        on_step()
        return claim.look(run.cluster).holds

    if is_satisfied(Run(settings)):
        return Way(Run(settings), 0, 0)
    steps = 0
    for number in range(1, runs_max + 1):
        run = Run(settings)
        for line in _lines(run, claim, random.Random(f"{settings.seed} find {number}")):
            try:
                run.take(line)
            except StoreError:
                continue
            steps += 1
            if is_satisfied(run):
                return Way(shorten(run, is_satisfied), number, steps)
    return Way(None, runs_max, steps)


def _lines(run: Run, claim: Claim, rng: random.Random) -> Iterator[str]:
    """Yield random steps for one run, each chosen from the run's current state."""
    generator = RandomSteps(run, claim.keys or [KEY], claim.nodes, rng)
    yield from generator.first()
    for _ in range(rng.randint(1, STEPS_MAX)):
        yield from generator.next()
    if claim.nodes:
        yield f"time {NOTICING_S}s"
    if not claim.is_final:
        return
    yield "heal"
    for host in list(run.cluster.hosts.values()):
        if host.node is None:
            yield f"restart {host.name}"
    yield f"settle {SETTLING_S}s"
