"""A simulated cluster that feeds the dashboard's model, as the live feed does for real nodes."""

from __future__ import annotations

from typing import Any

import msgspec

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.extensions.lab.steps.admin_client import LabAdminClient
from kvctl.extensions.lab.tui.cluster_view import cluster_observation, node_observations
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import QuorumConfig
from kvctl_node.ports.outbox import Event
from kvctl_node.protocol.events import NodeEvent


class ObservedCluster(SimulatedCluster):
    """A cluster whose `view` accumulates every event and every `poll`.

    The nodes report no injected faults, so the view knows only what they have noticed. Compare it
    with the simulator's own state: `hosts[name].storage`, `cut` and `running()`.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.view = ClusterView()
        self.node_events: list[NodeEvent] = []
        """Every event, as it would be read back from an event file."""
        self._events_reduced = 0
        super().__init__(*arguments, **options)
        self.poll()

    def poll(self) -> ClusterView:
        """Query every node without running a turn, and return the updated view."""
        events, self._events_reduced = (
            self.node_events[self._events_reduced :],
            len(self.node_events),
        )
        for observation in (cluster_observation(self), *events, *node_observations(self)):
            self.on_observation(observation)
        return self.view

    def on_observation(self, observation: Observation) -> None:
        self.view = reduce(self.view, observation)

    def watch(self, seconds: float, every_s: float = 0.5) -> ClusterView:
        """Run for `seconds`, polling at the given interval, and return the last view."""
        for _ in range(max(1, round(seconds / every_s))):
            self.run_for(every_s)
            self.poll()
        return self.view

    @property
    def admin(self) -> LabAdminClient:
        """An admin client for the code behind CLI commands."""
        return LabAdminClient(self)

    def on_event(self, name: str, event: Event) -> None:
        super().on_event(name, event)
        generation, fields = self.hosts[name].known_generation, msgspec.json.encode(event.fields)
        number = len(self.node_events) + 1
        self.node_events.append(
            NodeEvent(
                self.wall_ms, name, generation, number, event.kind, msgspec.json.decode(fields)
            )
        )

    # ------------------------------------------------------------ what the lab's observers need

    @property
    def quorum(self) -> QuorumConfig:
        return self.config.quorum

    def responsive_nodes(self) -> list[str]:
        return [name for name in self.running() if not self.hosts[name].paused]

    def faults_at(self, name: str) -> tuple[()]:
        return ()
