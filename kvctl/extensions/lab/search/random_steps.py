"""Generation of random client requests, network faults and host failures for a search."""

import random
from collections.abc import Callable, Sequence
from typing import Final

from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.steps.session import Run

CLIENTS = ("", "", " --as ann")
"""Client options, weighted toward the default client."""
GENERATORS_MAX = 5
"""The limit on step kinds per run, besides `put`. A run that mixes all kinds rarely gets far."""


class RandomSteps:
    """A random step generator for one run."""

    def __init__(
        self, run: Run, keys: Sequence[str], nodes: Sequence[str], rng: random.Random
    ) -> None:
        """Create a generator.

        Client requests use `keys`, and failures are more likely to hit the given `nodes`.
        """
        self._run = run
        self._keys = [quote_arg(key) for key in keys]
        self._nodes = [*run.cluster.hosts, *nodes, *nodes]
        self._rng = rng
        self._values = 0
        self._generators = [
            RandomSteps.put,
            *rng.sample(GENERATORS, rng.randint(1, GENERATORS_MAX)),
        ]

    def initial_steps(self) -> list[str]:
        """Return the opening steps of a run.

        Half of all runs begin with an acknowledged write, because only an acknowledged write can be
        lost or missed.
        """
        return [self.put(), "settle"] if self._rng.choice((True, False)) else []

    def next_steps(self) -> list[str]:
        """Return the next few steps, which may turn out to be impossible."""
        return self._rng.choice(self._generators)(self).splitlines()

    # ------------------------------------------------------------ clients

    def _request_options(self) -> str:
        """Return options that select a random coordinator and client."""
        via = self._rng.choice(self._run.cluster.running() or ["n1"])
        return f"--via {via}{self._rng.choice(CLIENTS)}"

    def put(self) -> str:
        self._values += 1
        return f"put {self._rng.choice(self._keys)} v{self._values} {self._request_options()}"

    def get(self) -> str:
        return f"get {self._rng.choice(self._keys)} {self._request_options()}"

    def delete(self) -> str:
        return f"del {self._rng.choice(self._keys)} {self._request_options()}"

    # ------------------------------------------------------------ network

    def deliver(self) -> str:
        return self._with_message("deliver")

    def drop(self) -> str:
        return self._with_message("drop")

    def drop_all(self) -> str:
        return "drop all" if self._run.cluster.in_flight.flights else ""

    def _with_message(self, verb: str) -> str:
        in_flight = self._run.cluster.in_flight
        return (
            f"{verb} {in_flight.selector_for(self._rng.choice(in_flight.flights))}"
            if in_flight.flights
            else ""
        )

    def cut(self) -> str:
        name, peer = self._rng.sample(list(self._run.cluster.hosts), 2)
        return f"cut {name} {peer}"

    def isolate(self) -> str:
        """Return a step that partitions one node from all the others."""
        names = list(self._run.cluster.hosts)
        isolated = self._pick_node()
        return f"cut {isolated} {','.join(name for name in names if name != isolated)}"

    def heal(self) -> str:
        return "heal"

    def settle(self) -> str:
        return "settle"

    def time(self) -> str:
        return "time 10s"

    # ------------------------------------------------------------ hosts

    def crash(self) -> str:
        return f"crash {self._pick_node()}"

    def crash_during_write(self) -> str:
        return f"crash {self._pick_node()} --before-answer"

    def restart(self) -> str:
        hosts = self._run.cluster.hosts.values()
        down = [host.name for host in hosts if host.node is None]
        return f"restart {self._rng.choice(down)}" if down else ""

    def lose_disks(self) -> str:
        """Return steps that wipe one or more disks, leaving no time to rebuild between wipes."""
        count = self._rng.randint(1, len(self._run.cluster.hosts))
        names = dict.fromkeys(self._rng.sample(self._nodes, count))
        return "\n".join(f"crash {name}\nwipe {name}\nrestart {name}" for name in names)

    def _pick_node(self) -> str:
        return self._rng.choice(self._nodes)


GENERATORS: Final[tuple[Callable[[RandomSteps], str], ...]] = (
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
    RandomSteps.crash_during_write,
    RandomSteps.restart,
    RandomSteps.lose_disks,
)
"""The step generators that a run can use in addition to `put`."""
