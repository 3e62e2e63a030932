"""The JSON report of `put --explain` after a failover."""

from kvctl.cli.request_explanation.storage_paths import write_explanation
from kvctl.client import PutResult
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.otlp import Span, SpanKind


def span(process: str, name: str, parent: str, began_ns: int, **fields) -> Span:
    times = {"began_ns": began_ns, "ended_ns": began_ns + 1}
    identity = {"process": process, "name": name, "id": f"{process} {name}", "parent": parent}
    return Span(**identity, **times, kind=SpanKind.CLIENT, **fields)


def test_only_the_last_attempt_is_described() -> None:
    spans = [
        span("kvctl", "put", "", 0, attributes={"kvctl.attempts": 1}),
        span("n5", "forward put", "kvctl put", 4),
        span("n1", "coordinate put", "n5 forward put", 5),
        span("n3", "coordinate put", "kvctl put", 1),
        span("n2", "store copy", "n1 coordinate put", 6),
        span("n4", "store copy", "n3 coordinate put", 2, error="the disk is full"),
    ]
    result = PutResult(b"k", PutDone(1, b"", 1, "n1", ("n1", "n2")), cluster_id="c")
    report = write_explanation(spans, 64, result)
    assert (list(report["storage"]), report["rejected"], report["attempts"]) == (
        ["n1", "n2"],
        {},
        2,
    )
