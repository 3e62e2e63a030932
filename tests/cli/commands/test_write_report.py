"""The report of `put --explain` after a failover."""

from kvctl.cli.render.storage_path import WriteReport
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
    report = WriteReport.from_spans(spans, 64, b"k", None)
    assert (report.coordinator, report.attempts, report.forwarder) == ("n1", 2, "n5")
    assert (list(report.paths), report.rejections) == (["n2"], {})
