"""A real `kvctl.client.Client` on the simulated network, whose calls are reported to the oracle."""

from itertools import count
from typing import TYPE_CHECKING, Any

from kvctl.client import Client, Pending
from kvctl_node.protocol.client_messages import ClientGet, ClientPut
from tests.simulation.world.calls import Call

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

REMEMBERED_MAX = 10_000


class Session:
    """One user's client, which the user may replace, as each CLI command does."""

    def __init__(self, world: Simulation, name: str, **client_options: Any) -> None:
        self._world, self._client_options = world, client_options
        self._names = (f"{name}.{number}" for number in count(1))
        self._in_flight: list[Pending] = []
        self.client = self._connect()

    def _connect(self) -> Client:
        client = self._world.driver.client(next(self._names), **self._client_options)
        client.remember(REMEMBERED_MAX)
        return client

    def report(self) -> list[Call]:
        """Report and return the calls that have finished since the last report."""
        requests = [*self._in_flight, *self.client.remembered]
        self.client.remember(REMEMBERED_MAX)
        self._in_flight = [pending for pending in requests if not pending.done]
        calls = [
            Call(item.request, item.reply, item.error, item.started_at, item.finished_at)
            for item in requests
            if item.done and isinstance(item.request, ClientGet | ClientPut)
        ]
        for call in calls:
            self._world.client_oracle.on_call(call)
        return calls

    def close(self) -> None:
        self.client.close()
        self.report()

    def reconnect(self) -> None:
        """Replace the client with one that knows neither the ring nor the nodes' health."""
        self.close()
        self.client = self._connect()
