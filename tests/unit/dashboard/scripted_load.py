"""Scripted polls of three nodes that count their requests, and the reports of their clients."""

from typing import Any, Self

from msgspec.structs import replace

from kvctl.analysis.cluster_view.load_samples import count_outcomes
from kvctl.analysis.cluster_view.observation import (
    NodeResponse,
    NodeSilent,
    Observation,
    ProcessStatus,
)
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.request_counts import RequestCounts
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    cluster_observation,
    no_response,
    node_response,
    put_observation,
    view_after,
)

NAMES = ("n1", "n2", "n3")


def served(count: int, took_ms: float = 2.0) -> RequestCounts:
    return count_outcomes([("ok", took_ms)] * count)


IDLE, SERVING, REJECTING = RequestCounts(), served(100), RequestCounts(rejected=300)
HEALTHY, SETUP = {"ok": 100, "p99_ms": 3.0}, {"is_workload": False}
"""The fields of a client's row."""


class ScriptedLoad:
    """The observations of a cluster that is polled every second."""

    def __init__(self) -> None:
        self.now_ms = BEGAN_MS
        self.observations: list[Observation] = [cluster_observation(NAMES)]
        # These failures precede the first poll, so no page may show them.
        self._totals = dict.fromkeys(NAMES, RequestCounts(rejected=7))
        self._started_ms = dict.fromkeys(NAMES, BEGAN_MS - 60_000)
        self._rows: dict[str, dict[str, Any]] = {}
        for name in NAMES:
            self._poll(name, IDLE)

    def clients(self, **rows: dict[str, Any]) -> Self:
        """Set the row that each run reports per second. The run `T` is the background traffic."""
        self._rows = rows
        return self

    def run(self, seconds: int, **nodes: RequestCounts | ProcessStatus) -> Self:
        """Advance the time, given each node's counts per second or the reason for its silence.

        A node that is not named is dead.
        """
        for _ in range(seconds):
            self.now_ms += 1000
            for name in NAMES:
                self._poll(name, nodes.get(name, ProcessStatus.DEAD))
            for run, fields in self._rows.items():
                row = ClientLoad(self.now_ms, 1000, run, "T" if run == "T" else "bench", True)
                self.observations.append(replace(row, **fields))
        return self

    def _poll(self, name: str, load: RequestCounts | ProcessStatus) -> None:
        if isinstance(load, ProcessStatus):
            self.observations.append(no_response(name, self.now_ms, load))
            if load is ProcessStatus.DEAD:
                self._totals[name], self._started_ms[name] = IDLE, self.now_ms
            return
        self._totals[name] = RequestCounts.total((self._totals[name], load))
        response, started_ms = node_response(name, self.now_ms), self._started_ms[name]
        snapshot = replace(
            response.snapshot,
            requests={"put": self._totals[name]},
            nonce=str(started_ms),
            uptime_s=(self.now_ms - started_ms) / 1000,
        )
        self.observations.append(replace(response, snapshot=snapshot))
        if failed := load.rejected + load.unknown:
            self.event(
                name,
                "requests_failed",
                first_ms=self.now_ms - 1000,
                last_ms=self.now_ms,
                rejected=load.rejected,
                unknown=load.unknown,
                causes={"no quorum": failed},
            )

    def event(self, node: str, kind: str, **fields: object) -> Self:
        self.observations.append(
            typed_event(self.now_ms, node, 1, len(self.observations), kind, fields)
        )
        return self

    def reopened(self) -> Self:
        """Forget the polls, which leaves what a new dashboard would read from the files."""
        polls = NodeResponse | NodeSilent
        self.observations = [item for item in self.observations if not isinstance(item, polls)]
        return self

    def operator(self, action: str, *names: str) -> Self:
        """Log an operator's action, such as `killed`."""
        for name in names:
            seq, kind = len(self.observations), f"operator_{action}"
            event = typed_event(self.now_ms, "(operator)", 0, seq, kind, {"member": name})
            self.observations.append(event)
        return self

    def context(self, text_filter: str = "") -> RenderContext:
        view = view_after(*self.observations)
        return RenderContext(view, self.now_ms, FeedKind.LIVE, filter=text_filter)


def outage() -> ScriptedLoad:
    """Return 30 seconds with a harmless kill, a second kill that costs 10 seconds, and a start."""
    load = ScriptedLoad().run(5, n1=SERVING, n2=SERVING, n3=SERVING)
    load.operator("killed", "n2").run(10, n1=served(150), n3=served(150))
    load.operator("killed", "n3").run(10, n1=REJECTING)
    return load.operator("started", "n2", "n3").run(5, n1=SERVING, n2=SERVING, n3=SERVING)


def estimated(*outcomes: str) -> ScriptedLoad:
    """Return a second in which n1, of an older release, sampled `outcomes` among 300 requests."""
    load = ScriptedLoad()
    load.observations[1:] = [node_response("n1", load.now_ms)]
    load.now_ms += 1000
    rows = tuple(replace(put_observation("k", load.now_ms), outcome=name) for name in outcomes)
    response = node_response("n1", load.now_ms)
    load.observations.append(replace(response, operations=rows, answered=300))
    return load
