"""Execution of lab steps on behalf of commands."""

from collections.abc import Callable, Iterable, Mapping

from kvctl.engine.node_selectors import select_nodes
from kvctl.extensions.lab.steps.admin_client import LabAdminClient
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster


class StepDriver:
    """A lab run, and the function that takes a step in it."""

    def __init__(self, run: Run, take: Callable[[str], object] | None = None) -> None:
        self._run = run
        self._take = take or run.take
        self._clients = 0

    @property
    def cluster(self) -> SteppedCluster:
        """The run's cluster. Do not store it, because undoing a step replaces it."""
        return self._run.cluster

    @property
    def admin(self) -> LabAdminClient:
        """An admin client for read-only queries, which are not recorded as steps."""
        return LabAdminClient(self.cluster)

    def step(self, *words: str, options: Mapping[str, object] | None = None) -> None:
        """Build a step from its arguments and options, and execute it.

        An option whose value is True is passed as a bare flag. Options with falsy values are
        omitted, unless the value is in a one-element tuple.
        """
        flags = []
        for flag, value in (options or {}).items():
            if isinstance(value, tuple):
                flags += [flag, str(*value)]
            elif value:
                flags += [flag] if value is True else [flag, str(value)]
        end = next((index for index, word in enumerate(words) if word.startswith("-")), len(words))
        escaped = ["--", *words[end:]] if words[end:] else []
        self._take(" ".join(map(quote_arg, [*words[:end], *flags, *escaped])))

    def settle(self, duration: str = "500ms") -> None:
        """Deliver all messages while the clock advances."""
        self.step("settle", duration)

    def select(self, selectors: Iterable[str]) -> tuple[str, ...]:
        """Return the nodes that the selectors match, or all nodes if there are none."""
        return select_nodes(self.cluster.config, selectors)

    def new_client_name(self) -> str:
        self._clients += 1
        return f"c{self._clients}"
