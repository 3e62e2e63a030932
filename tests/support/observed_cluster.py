"""A simulated cluster that feeds the dashboard's model, as the live feed does for real nodes."""

from typing import Any

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.engine.event_parsing import read_event
from kvctl.extensions.lab.steps.admin_client import LabAdminClient
from kvctl.extensions.lab.tui.cluster_view import cluster_observation, node_observations
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import QuorumConfig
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

    def on_event(self, name: str, event: NodeEvent) -> None:
        super().on_event(name, event)
        generation, seq = self.hosts[name].known_generation, len(self.node_events) + 1
        stamped = replace(
            event, at_ms=self.wall_ms, node=name, generation=generation, seq=seq, clock={}
        )
        logged = read_event(stamped.to_line())
        assert logged is not None
        assert type(logged) is type(event), f"the reader rejects {event}"
        self.node_events.append(logged)

    # ------------------------------------------------------------ what the lab's observers need

    @property
    def quorum(self) -> QuorumConfig:
        return self.config.quorum

    def responsive_nodes(self) -> list[str]:
        return [name for name in self.running() if not self.hosts[name].paused]

    def faults_at(self, name: str) -> tuple[()]:
        return ()
