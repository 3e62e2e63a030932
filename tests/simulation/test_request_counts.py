"""Tests that compare each node's request counts with the replies that it sent, under faults."""

from collections import Counter, defaultdict

import pytest

from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl_node.coordinator.request_meter import REPORT_INTERVAL_S
from kvctl_node.core.node import Node
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Arrivals
from kvctl_node.protocol import client_messages as wire
from kvctl_node.protocol.request_counts import OPERATIONS, RequestCounts
from tests.simulation.cases import FULL_FRAMES
from tests.simulation.options import Options, draw_options
from tests.simulation.simulation import Simulation

MODES = ("crdt", "linearizable", "transfers", "expiry", "membership")
OUTCOMES = ("ok", "rejected", "unknown")
FAILURES = {
    FailureKind.UNAVAILABLE: "rejected",
    FailureKind.OVERLOADED: "rejected",
    FailureKind.INDETERMINATE: "unknown",
}


def operation_of(request: wire.ClientRequest) -> str | None:
    match request:
        case wire.ClientUpdate():
            return "update"
        case wire.ClientPut(value=None):
            return "del"
        case wire.ClientPut():
            return "put"
        case wire.ClientScan(conflicts_only=False):
            return "scan"
        case wire.ClientGet(lists=False, key=key):
            return "get" if key and not key.startswith(wire.HEALTH_CHECK_PREFIX) else None
    return None


def outcome_of(reply: wire.ReplyMessage) -> str | None:
    if not isinstance(reply, wire.Failed):
        return "ok"
    if reply.stopping or reply.busy or reply.size_bytes or reply.kind == FailureKind.NOT_OWNER:
        return None
    if reply.cause == wire.FailureCause.STALE_TTL:  # The client resends the put with a new expiry.
        return None
    if reply.relay:  # The client continues the scan on another node.
        return None
    return FAILURES.get(reply.kind, "ok")


class TalliedSimulation(Simulation):
    """A run that tallies the output of each node process, and checks its counts in every turn."""

    def __init__(self, options: Options) -> None:
        self.operations: dict[tuple[str, bytes, int], str | None] = {}
        self.sent: dict[Node, Counter[tuple[str, str]]] = defaultdict(Counter)
        self.logged: dict[Node, Counter[str]] = defaultdict(Counter)
        super().__init__(options)

    def _turn(self, host: Host, arrivals: Arrivals) -> None:
        for client, requests in arrivals.requests:
            for request in requests:
                self.operations[host.name, client, request.id] = operation_of(request)
        super()._turn(host, arrivals)

    def flush(self, host: Host, node: Node, destinations_max: int | None = None) -> None:
        for client, replies in node.outbox.to_clients.items():
            for reply in replies:
                for request_id in reply.ids if isinstance(reply, wire.PutsDone) else [reply.id]:
                    operation = self.operations[host.name, client, request_id]
                    if operation and (outcome := outcome_of(reply)):
                        self.sent[node][operation, outcome] += 1
        for event in node.outbox.events:
            if event.kind == "requests_failed":
                fields = event.details()
                self.logged[node].update(rejected=fields["rejected"], unknown=fields["unknown"])
        counted = {
            (operation, outcome): getattr(counts, outcome)
            for operation, counts in node.meter.snapshot().items()
            for outcome in OUTCOMES
        }
        assert Counter(counted) == self.sent[node]
        super().flush(host, node, destinations_max)

    def check_final_state(self) -> None:
        super().check_final_state()
        self.run_for(3 * REPORT_INTERVAL_S)
        for node in map(self.node, self.running()):
            total = RequestCounts.total(node.meter.snapshot().values())
            assert self.logged[node] == Counter(rejected=total.rejected, unknown=total.unknown)


def check_seed(seed: int) -> set[tuple[str, str]]:
    """Run a seed, and return the (operation, outcome) pairs that it compared."""
    options = draw_options(seed, MODES)
    run = TalliedSimulation(FULL_FRAMES(options) if seed % 2 else options)
    run.play()
    assert run.violation is None, f"seed {seed}"
    return set().union(*run.sent.values())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_counts_and_events_equal_the_replies(seed: int) -> None:
    assert check_seed(seed)


@pytest.mark.long
def test_counts_equal_the_replies_for_every_operation_and_outcome() -> None:
    missing = {(operation, outcome) for operation in OPERATIONS for outcome in OUTCOMES}
    missing -= {("get", "unknown"), ("scan", "unknown")}
    for seed in range(100):
        missing -= check_seed(seed)
        if not missing:
            return
    pytest.fail(f"never compared: {missing}")
