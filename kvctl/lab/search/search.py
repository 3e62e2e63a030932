"""Looks for a way to a claim: many short runs from a seed, then the fewest steps of one of them.

If the claim counts only once all has settled, each run ends so. The same seed finds the same
way, on every machine.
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
"""Of a run, beside those that bring everything back."""
NOTICING_S = 10
"""In this time nodes change their minds about each other."""
SETTLING_S = 3
KEY = "cart"
"""What clients speak of if the claim names no key."""


class Way(NamedTuple):
    """What a search has found."""

    run: Run | None
    """A run that ends where the claim holds; None if there was none."""
    runs: int
    """How many were tried."""
    steps: int
    """How many steps they had together."""


def find(
    claim: Claim, settings: Settings, runs_max: int, on_step: Callable[[], None] = lambda: None
) -> Way:
    """Search. Raises `StoreError` if the claim names a node that does not exist.

    `on_step` hears of every step, also of those that show which ones are needed.
    """

    def reached(run: Run) -> bool:
        on_step()
        return claim.look(run.cluster).holds

    if reached(Run(settings)):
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
            if reached(run):
                return Way(shorten(run, reached), number, steps)
    return Way(None, runs_max, steps)


def _lines(run: Run, claim: Claim, rng: random.Random) -> Iterator[str]:
    """Steps for one run, drawn while it goes on."""
    drawn = RandomSteps(run, claim.keys or [KEY], claim.nodes, rng)
    yield from drawn.first()
    for _ in range(rng.randint(1, STEPS_MAX)):
        yield from drawn.next()
    if claim.nodes:
        yield f"time {NOTICING_S}s"
    if not claim.is_final:
        return
    yield "heal"
    for host in list(run.cluster.hosts.values()):
        if host.node is None:
            yield f"restart {host.name}"
    yield f"settle {SETTLING_S}s"
