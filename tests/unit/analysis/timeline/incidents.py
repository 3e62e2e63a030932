"""Scripted events of incidents. Times are in seconds since `BEGAN_MS`."""

from kvctl.engine.operator_events import OperatorAction
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS


def to_ms(at_s: int) -> int:
    return BEGAN_MS + 1000 * at_s


class History:
    """A builder that numbers events in the order in which they are added."""

    def __init__(self) -> None:
        self.events: list[NodeEvent] = []

    def add(self, node: str, at_s: int, kind: str, **fields: object) -> None:
        seq = len(self.events) + 1
        self.events.append(typed_event(to_ms(at_s), node, 1, seq, kind, fields, {node: seq}))

    def act(self, action: OperatorAction, at_s: int, *names: str) -> None:
        for name in names:
            self.events.append(action.event(name, at_ms=to_ms(at_s), seq=len(self.events) + 1))

    def inject(self, node: str, at_s: int, fault: str, kind: str, *links: str, **effects) -> None:
        self.add(node, at_s, "fault_set", fault=fault, fault_kind=kind, links=[*links], **effects)

    def fail(
        self, node: str, first_s: int, last_s: int, *, rejected=0, unknown=0, cause="no quorum"
    ) -> None:
        self.add(
            node,
            last_s,
            "requests_failed",
            first_ms=to_ms(first_s),
            last_ms=to_ms(last_s),
            rejected=rejected,
            unknown=unknown,
            causes={cause: rejected + unknown},
        )


def two_kills(outage_s: int = 10) -> History:
    """Kill n2 and then n3 under 300 requests per second, and start both."""
    history = History()
    history.act(OperatorAction.KILL, 1, "n2")
    for node in ("n1", "n3"):
        history.add(node, 1, "member_suspected", member="n2", because="closed")
        history.add(node, 2, "hint_stored", target="n2", count=10, writes=10, queued=10)
        history.add(node, 5, "member_down", member="n2")
    history.act(OperatorAction.KILL, 10, "n3")
    ended_s = 10 + outage_s
    for second in range(10, ended_s):
        history.fail("n1", second, second + 1, rejected=300)
    history.act(OperatorAction.START, ended_s - 1, "n2", "n3")
    history.add("n1", ended_s + 1, "hint_delivered", target="n2", count=10, queued=0)
    history.add("n3", ended_s + 3, "hint_delivered", target="n2", count=10, queued=0)
    return history


def two_kills_and_recovery() -> History:
    """Return `two_kills`, after which n1 marks n2 up again."""
    history = two_kills()
    history.add("n1", 20, "member_alive", member="n2")
    return history
