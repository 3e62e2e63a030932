"""What may happen next in a run that nobody leads: one of the things that clients, the network and
machines do, drawn by chance."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Final

from kvctl.lab.steps.in_flight import quoted
from kvctl.lab.steps.session import Run

CLIENTS = ("", "", " --as ann")
"""Nearly always it is the same client."""
DEEDS_MAX = 5
"""Each run has a few kinds of steps beside puts; with all of them it would rarely get far."""


class RandomSteps:
    """Draws steps for one run."""

    def __init__(
        self, run: Run, keys: Sequence[str], nodes: Sequence[str], rng: random.Random
    ) -> None:
        """`keys`: those that clients speak of; `nodes`: those that more happens to."""
        self._run = run
        self._keys = [quoted(key) for key in keys]
        self._nodes = [*run.cluster.hosts, *nodes, *nodes]
        self._rng = rng
        self._values = 0
        self._deeds = [RandomSteps.put, *rng.sample(DEEDS, rng.randint(1, DEEDS_MAX))]

    def first(self) -> list[str]:
        """Half of the runs begin with a write that counts: only that can be lost, or missed."""
        return [self.put(), "settle"] if self._rng.choice((True, False)) else []

    def next(self) -> list[str]:
        """A few steps as lines. They may turn out to be impossible."""
        return self._rng.choice(self._deeds)(self).splitlines()

    # ------------------------------------------------------------ clients

    def _asked(self) -> str:
        """Which key, by which node, and who asks."""
        via = self._rng.choice(self._run.cluster.running() or ["n1"])
        return f"--via {via}{self._rng.choice(CLIENTS)}"

    def put(self) -> str:
        self._values += 1
        return f"put {self._rng.choice(self._keys)} v{self._values} {self._asked()}"

    def get(self) -> str:
        return f"get {self._rng.choice(self._keys)} {self._asked()}"

    def delete(self) -> str:
        return f"del {self._rng.choice(self._keys)} {self._asked()}"

    # ------------------------------------------------------------ the network

    def deliver(self) -> str:
        return self._with_message("deliver")

    def drop(self) -> str:
        return self._with_message("drop")

    def drop_all(self) -> str:
        return "drop all" if self._run.cluster.air.flights else ""

    def _with_message(self, verb: str) -> str:
        air = self._run.cluster.air
        return f"{verb} {air.name_of(self._rng.choice(air.flights))}" if air.flights else ""

    def cut(self) -> str:
        one, other = self._rng.sample(list(self._run.cluster.hosts), 2)
        return f"cut {one} {other}"

    def isolate(self) -> str:
        """Everybody else on the other side."""
        names = list(self._run.cluster.hosts)
        alone = self._machine()
        return f"cut {alone} {','.join(name for name in names if name != alone)}"

    def heal(self) -> str:
        return "heal"

    def settle(self) -> str:
        return "settle"

    def time(self) -> str:
        return "time 10s"

    # ------------------------------------------------------------ machines

    def crash(self) -> str:
        return f"crash {self._machine()}"

    def crash_storing(self) -> str:
        return f"crash {self._machine()} --before-answer"

    def restart(self) -> str:
        hosts = self._run.cluster.hosts.values()
        down = [host.name for host in hosts if host.node is None]
        return f"restart {self._rng.choice(down)}" if down else ""

    def lose_disks(self) -> str:
        """One, or several before anybody can make up for it."""
        count = self._rng.randint(1, len(self._run.cluster.hosts))
        names = dict.fromkeys(self._rng.sample(self._nodes, count))
        return "\n".join(f"crash {name}\nwipe {name}\nrestart {name}" for name in names)

    def _machine(self) -> str:
        return self._rng.choice(self._nodes)


DEEDS: Final[tuple[Callable[[RandomSteps], str], ...]] = (
    RandomSteps.get,
    RandomSteps.delete,
    RandomSteps.deliver,
    RandomSteps.drop,
    RandomSteps.drop_all,
    RandomSteps.settle,
    RandomSteps.cut,
    RandomSteps.isolate,
    RandomSteps.heal,
    RandomSteps.time,
    RandomSteps.crash,
    RandomSteps.crash_storing,
    RandomSteps.restart,
    RandomSteps.lose_disks,
)
"""What may happen beside puts."""
