"""Tests for the spans that all nodes record for a traced request."""

import msgspec
import pytest
from google.protobuf.json_format import Parse
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from kvctl.cli.render.trace import SILENT_ATTRIBUTE, assemble_trace
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.coordinator.tracer import LEASE_S
from kvctl_node.protocol.client_messages import (
    TRACED,
    ClientGet,
    ClientPut,
    Failed,
    GetDone,
    PutDone,
    PutKind,
)
from kvctl_node.protocol.otlp import Span, SpanKind, encode_trace
from kvctl_node.protocol.peer_messages import ReplicaPut, ReplicaPutAck
from kvctl_node.protocol.trace_messages import TRACE, TraceAnswer, request_span_id
from tests.scenarios.frames import send_batch
from tests.scenarios.repair.helpers import drop_tap, non_replica_for
from tests.support.simulated_disks import primary_records

TRACE_ID = "0af7651916cd43dd8448eb211c80319c"


class TracedCluster(SimulatedCluster):
    """A simulated cluster that traces individual requests, as `--trace` does."""

    def poll_traces(self) -> dict[str, TraceAnswer]:
        """Return each node's recorded spans. Polling also starts or renews its tracing lease."""
        return {name: self.command(name, TRACE) for name in self.running()}

    def trace(self, via: str, request: ClientPut | ClientGet) -> Span:
        """Send a traced request, wait for its reply and return the client's span."""
        self.poll_traces()
        request = msgspec.structs.replace(request, id=TRACED + request.id)
        began_ns = int(self.time_s * 1e9)
        self.send(via, request)
        self.await_reply(request.id)
        return Span(
            process="kvctl",
            name="put" if isinstance(request, ClientPut) else "get",
            id=request_span_id("", request.id),
            kind=SpanKind.CLIENT,
            began_ns=began_ns,
            ended_ns=int(self.time_s * 1e9),
        )

    def trace_put(self, via: str, key: str, value: str, **options: object) -> Span:
        return self.trace(via, self.put_request(key, value, **options))  # type: ignore[arg-type]

    def spans(self, root: Span, *, silent: tuple[str, ...] = ()) -> list[Span]:
        """Wait until the trace is complete and return all of its spans."""
        for _ in range(500):
            responses = self.poll_traces()
            collected = [
                span
                for name, response in responses.items()
                if name not in silent
                for span in response.spans
            ]
            spans = assemble_trace(root, collected)
            missing = {node for span in spans for node in span.attributes.get(SILENT_ATTRIBUTE, ())}  # type: ignore[union-attr]
            if missing <= {*silent} and not any(
                response.is_open for response in responses.values()
            ):
                return spans
            self.run_for(0.01)
        raise AssertionError(f"the trace stays incomplete: {spans}")


def tree(spans: list[Span], parent: str = "") -> list[str]:
    """Render the spans one per line, indented below their parents."""
    lines = []
    for span in sorted(spans, key=lambda span: (span.name, span.process)):
        if span.parent == parent:
            lines.append(f"{span.process} {span.name}")
            lines += [f"  {line}" for line in tree(spans, span.id)]
    return lines


def spans_named(spans: list[Span], name: str) -> list[Span]:
    return [span for span in spans if span.name == name]


def test_put_trace_has_coordinator_replica_and_commit_spans() -> None:
    cluster = TracedCluster(3)
    root = cluster.trace_put("n1", "k", "v")
    spans = cluster.spans(root)
    assert tree(spans) == [
        "kvctl put",
        "  n1 coordinate put",
        "    n1 commit",
        "    n2 store copy",
        "      n2 commit",
        "    n3 store copy",
        "      n3 commit",
    ]
    (coordinated,) = spans_named(spans, "coordinate put")
    assert coordinated.ended_ns == root.ended_ns, "the span ends with the reply"
    slower = max(span.began_ns for span in spans_named(spans, "store copy"))
    assert slower > coordinated.began_ns


def test_non_replica_records_forward_span() -> None:
    cluster = TracedCluster(5)
    non_replica = non_replica_for(cluster, "k")
    spans = cluster.spans(cluster.trace_put(non_replica, "k", "v"))
    (forwarded,), (coordinated,) = (
        spans_named(spans, "forward put"),
        spans_named(spans, "coordinate put"),
    )
    assert (forwarded.process, coordinated.parent) == (non_replica, forwarded.id)
    assert forwarded.began_ns < coordinated.began_ns < coordinated.ended_ns < forwarded.ended_ns
    assert {span.process for span in spans_named(spans, "commit")} == set(
        primary_records(cluster, "k")
    )


def test_single_replica_records_commit_span() -> None:
    cluster = TracedCluster(1, r=1, w=1)
    spans = cluster.spans(cluster.trace_put("n1", "k", "v"))
    assert tree(spans) == ["kvctl put", "  n1 coordinate put", "    n1 commit"]


def test_two_round_overwrite_records_two_commits_per_replica() -> None:
    cluster = TracedCluster(3)
    cluster.isolate(["n3"])
    cluster.put("n3", "k", "unseen", kind=PutKind.BLIND, w=1, timeout_s=0.5)
    cluster.heal()
    spans = cluster.spans(cluster.trace_put("n1", "k", "v", w=3))
    commits = [span.process for span in spans_named(spans, "commit")]
    assert sorted(commits) == ["n1", "n1", "n2", "n2", "n3", "n3"]
    assert len({span.id for span in spans}) == len(spans)


def test_read_repair_span_links_to_stale_read() -> None:
    cluster = TracedCluster(3)
    cluster.tap = drop_tap("n3", ReplicaPut)
    cluster.put("n1", "k", "v")
    cluster.tap = None
    spans = cluster.spans(cluster.trace("n1", ClientGet(900, b"k", cluster.now.wall_ms + 5000)))
    (repair,) = spans_named(spans, "repair copy")
    reads = {span.id: span.process for span in spans_named(spans, "read copy")}
    assert [reads[link] for link in repair.links] == [repair.process] == ["n3"]
    assert [span.parent for span in spans_named(spans, "commit")] == [repair.id]


def test_other_requests_for_same_key_are_excluded() -> None:
    cluster = TracedCluster(3)
    request = cluster.put_request("k", "traced", kind=PutKind.BLIND)
    cluster.poll_traces()
    for via in ("n1", "n2"):
        cluster.put(via, "k", "other", kind=PutKind.BLIND)
    other = cluster.trace_put("n2", "k", "traced, too", kind=PutKind.BLIND)
    root = cluster.trace("n1", request)
    assert [span.process for span in spans_named(cluster.spans(root), "store copy")] == ["n2", "n3"]
    assert {span.process for span in spans_named(cluster.spans(other), "store copy")} == {
        "n1",
        "n3",
    }


def test_relayed_put_has_spans_for_remote_replicas() -> None:
    cluster = TracedCluster(dc="aaabbb")
    spans = cluster.spans(cluster.trace_put("n1", "k", "v"))
    (coordinated,) = spans_named(spans, "coordinate put")
    copies = spans_named(spans, "store copy")
    assert sorted(span.process for span in copies) == ["n2", "n3", "n4", "n5", "n6"]
    assert {span.parent for span in copies} == {coordinated.id}
    assert len(spans_named(spans, "commit")) == 6


def test_silent_replica_is_named_and_has_no_span() -> None:
    cluster = TracedCluster(3)
    cluster.tap = lambda sender, _, message: (
        not (sender == "n3" and isinstance(message, ReplicaPutAck))
    )
    root = cluster.trace_put("n1", "k", "v")
    assert cluster.poll_traces()["n1"].is_open, "n1 is still waiting for n3"
    spans = cluster.spans(root, silent=("n3",))
    assert spans_named(spans, "coordinate put")[0].attributes[SILENT_ATTRIBUTE] == ["n3"]
    assert "n3" not in {span.process for span in spans}


def test_rejected_request_span_carries_error() -> None:
    cluster = TracedCluster(3)
    root = cluster.trace_put("n1", "k", "v", kind=PutKind.CONTEXT, context=b"nonsense")
    reply = cluster.replies[max(cluster.replies)]
    assert isinstance(reply, Failed)
    spans = cluster.spans(root)
    assert tree(spans) == ["kvctl put", "  n1 coordinate put"]
    assert spans[1].error == reply.message


def test_hint_delivery_span_links_to_original_write() -> None:
    cluster = TracedCluster(4, mode="sloppy")
    coordinator, *_, down = primary_records(cluster, "k")
    cluster.kill(down)
    assert cluster.run_until(lambda: not cluster.can_reach(coordinator, down))
    root = cluster.trace_put(coordinator, "k", "v")
    (hinted,) = [span for span in cluster.spans(root) if "kvctl.hint_for" in span.attributes]
    cluster.start(down)
    while not (deliveries := spans_named(cluster.spans(root), "bring hint home")):
        cluster.run_for(0.5)
    assert [(delivery.process, delivery.links) for delivery in deliveries] == [
        (hinted.process, [hinted.id])
    ]


def test_spans_are_recorded_only_during_lease() -> None:
    cluster = TracedCluster(3)
    tracer = cluster.node("n1").tracer
    request = msgspec.structs.replace(cluster.put_request("k", "v"), id=TRACED)
    cluster.send("n1", request)
    assert isinstance(cluster.await_reply(TRACED), PutDone)
    assert not tracer.active
    assert [response.spans for response in cluster.poll_traces().values()] == [[], [], []]
    cluster.run_for(LEASE_S - 1)
    cluster.poll_traces()
    cluster.run_for(LEASE_S - 1)
    assert tracer.active, "polling renews the lease"
    assert cluster.spans(cluster.trace_put("n1", "k", "v"))[1:]
    cluster.run_for(LEASE_S + 1)
    assert not tracer.active
    assert [response.spans for response in cluster.poll_traces().values()] == [[], [], []]


# ---------------------------------------------------------------- sampled tracing


class SampledCluster(SimulatedCluster):
    """A simulated cluster whose nodes export spans for one in every `one_in` requests."""

    def __init__(self, *arguments: int, one_in: int = 1, **options: str) -> None:
        self.written: dict[str, list[Span]] = {}
        super().__init__(*arguments, **options, traces_one_in=one_in)  # type: ignore[arg-type]

    def start(self, name: str) -> None:
        super().start(name)
        self.node(name).tracer.on_sampled = self.write

    def write(self, spans: list[tuple[str, Span]]) -> None:
        for trace_id, span in spans:
            self.written.setdefault(trace_id, []).append(span)

    def traces(self) -> list[list[Span]]:
        """Let all requests finish and return the spans of each trace."""
        self.run_for(2)
        for spans in self.written.values():
            assert len({span.id for span in spans}) == len(spans), "each span is written once"
        return list(self.written.values())


def test_spans_from_all_nodes_form_one_trace_per_request() -> None:
    cluster = SampledCluster(3)
    assert isinstance(cluster.put("n1", "k", "v"), PutDone)
    assert isinstance(cluster.get("n2", "k"), GetDone)
    put, get = cluster.traces()
    assert tree(put) == [
        "n1 coordinate put",
        "  n1 commit",
        "  n2 store copy",
        "    n2 commit",
        "  n3 store copy",
        "    n3 commit",
    ]
    assert tree(get) == ["n2 coordinate get", "  n1 read copy", "  n3 read copy"]


@pytest.mark.parametrize("blocking", [False, True])
def test_read_repair_belongs_to_trace_of_its_get(blocking: bool) -> None:
    cluster = SampledCluster(3)
    cluster.tap = drop_tap("n3", ReplicaPut)
    cluster.put("n1", "k", "v")
    cluster.tap = None
    cluster.get("n1", "k", r=3 if blocking else 0, repair=int(blocking))
    get = cluster.traces()[1]
    assert tree(get) == [
        "n1 coordinate get",
        "  n2 read copy",
        "  n3 read copy",
        "  n3 store copy",
        "    n3 commit",
    ]


def test_late_hint_delivery_joins_original_trace() -> None:
    cluster = SampledCluster(4, mode="sloppy")
    coordinator, *_, down = primary_records(cluster, "k")
    cluster.kill(down)
    assert cluster.run_until(lambda: not cluster.can_reach(coordinator, down))
    cluster.put(coordinator, "k", "v")
    cluster.run_for(5)
    cluster.start(down)
    cluster.run_for(10)
    (trace,) = cluster.traces()
    (delivery,) = spans_named(trace, "bring hint home")
    (hinted,) = [span for span in trace if delivery.links == [span.id]]
    assert delivery.began_ns - hinted.ended_ns > 4e9


def test_batched_requests_share_one_span() -> None:
    cluster = SampledCluster(3)
    send_batch(cluster, *(cluster.put_request(f"k{number}", "v") for number in range(20)))
    roots = [span for trace in cluster.traces() for span in trace if not span.parent]
    assert sum(span.attributes["kvctl.requests"] for span in roots) == 20  # type: ignore[misc]


def test_all_nodes_sample_same_requests() -> None:
    cluster = SampledCluster(3, one_in=4)
    for number in range(80):
        cluster.put(f"n{1 + number % 3}", f"k{number}", "v")
    traces = cluster.traces()
    assert 5 <= len(traces) <= 40
    assert {len(trace) for trace in traces} == {6}, "every trace is complete"


# ---------------------------------------------------------------- OTLP encoding


def test_encoded_trace_parses_as_otlp_json() -> None:
    cluster = TracedCluster(3)
    root = cluster.trace_put("n1", "k", "v")
    root.attributes.update(text="é", count=2**62, degraded=False, acked=("n1", "n2"))
    root.error = "too bad"
    spans = cluster.spans(root)
    spans[-1].links = [spans[0].id]
    line = encode_trace(TRACE_ID, spans, {"service.namespace": "demo"}, epoch_ns=1000)
    assert b"\n" not in line
    # The parser rejects unknown fields and wrong types. It would read the hex IDs as base64.
    parsed = Parse(line, ExportTraceServiceRequest())
    assert [
        (attribute.key, attribute.value.string_value)
        for attribute in parsed.resource_spans[1].resource.attributes
    ] == [("service.name", "n1"), ("service.namespace", "demo")]
    (written,) = parsed.resource_spans[0].scope_spans[0].spans
    assert (written.kind, written.status.code, written.status.message) == (3, 2, "too bad")
    assert (written.start_time_unix_nano, written.end_time_unix_nano) == (
        1000 + root.began_ns,
        1000 + root.ended_ns,
    )
    values = {item.key: item.value for item in written.attributes}
    assert (values["text"].string_value, values["count"].int_value) == ("é", 2**62)
    assert values["degraded"].WhichOneof("value") == "bool_value"
    assert [item.string_value for item in values["acked"].array_value.values] == ["n1", "n2"]


def test_tracing_stops_when_the_last_lease_is_released() -> None:
    cluster = TracedCluster(3)
    tracer = cluster.node("n1").tracer
    for holder in (1, 2):
        cluster.command("n1", TRACE, holder=holder)
    cluster.command("n1", TRACE, holder=1, release=True)
    assert tracer.active
    cluster.command("n1", TRACE, holder=2, release=True)
    assert not tracer.active
