"""Tests for the metrics text formats, the scrape endpoint, Grafana panels and alert rules."""

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse
from itertools import combinations
from math import inf
from threading import Thread
from unittest.mock import Mock

import msgspec
import pytest

from kvctl.engine.reports import ClusterStatus
from kvctl.metrics.exposition import (
    CLUSTER_METRICS,
    COUNTER,
    NODE_METRICS,
    TextFormat,
    format_metrics,
)
from kvctl.metrics.server import Collect, ScrapeServer, negotiate_format, parse_address
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.runtime.fd_limits import reserve_connection_fds
from tests.cli.cli_run import Command
from tests.cli.stopped_cluster import make_cluster
from tests.support.node_statuses import node_status
from tests.support.waiting import DEADLINE_S

IDLE_CONNECTIONS = 300
Serve = Callable[[Collect], ScrapeServer]
SNAPSHOT = msgspec.convert(
    {
        "node": "n1",
        "keys": 3,
        "requests": {
            "put": {
                "ok": 10,
                "rejected": 5,
                "unknown": 2,
                "latency_buckets": [1, 2, 3, *[0] * 28, 4],
                "latency_sum_s": 50.5,
            }
        },
        "storage": {"row_cache_hits": 0},
        "commit_ms": 1,
        "peers": {
            "n2": {"reachable": False, "heard_ms": None},
            "n3": {"reachable": True, "pace": "late", "round_trip_ms": 1400},
        },
        "transport": {
            "peers": {"dropped": {"no_room": 2}, "malformed": {"bad_frame": 1}},
            "clients": {},
            "links": {"n2": {"sent_bytes": 7}},
        },
    },
    NodeSnapshot,
)
STATUS = ClusterStatus(
    cluster='a "shop"\\',
    quorum=QuorumConfig(3, 2, 2),
    epoch=1,
    nodes=tuple(
        node_status(name, state, snapshot=snapshot)
        for name, state, snapshot in (
            ("n1", "up", SNAPSHOT),
            ("n2", "dead", None),
            ("n3", "unresponsive", None),
        )
    ),
)
SUFFIXES = {COUNTER: "_total", "histogram": "_bucket"}
SAMPLES = {metric.name + SUFFIXES.get(metric.kind, "") for metric in NODE_METRICS}
SAMPLES |= set(CLUSTER_METRICS)


PROMETHEUS_TYPES = {"counter", "gauge", "histogram", "summary", "untyped"}
"""The only metric types that parsers of the Prometheus text format accept."""


@pytest.mark.parametrize(
    ("form", "parser_name"),
    [
        (TextFormat.OPEN_METRICS, "prometheus_client.openmetrics.parser"),
        (TextFormat.PROMETHEUS, "prometheus_client.parser"),
    ],
)
def test_prometheus_parsers_accept_the_output(form: TextFormat, parser_name: str) -> None:
    parser = pytest.importorskip(parser_name, reason="a dev dependency: pip install '.[dev]'")
    text = format_metrics(STATUS, form)
    families = {metric.name: metric for metric in parser.text_string_to_metric_families(text)}
    assert families.keys() == {metric.name for metric in NODE_METRICS} | set(CLUSTER_METRICS)
    [keys] = families["kvctl_keys"].samples
    assert (keys.value, keys.labels) == (3, {"cluster": 'a "shop"\\', "node": "n1"})
    declared = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE))
    if form is TextFormat.PROMETHEUS:
        assert set(declared.values()) <= PROMETHEUS_TYPES
        assert declared["kvctl_flushes_total"] == "counter"


def test_unknown_pace_has_no_sample() -> None:
    samples = re.findall(
        r'(?m)^kvctl_(\w+_late|peer_round\w+){.*"(n\d)"} (.*)', format_metrics(STATUS)
    )
    assert samples == [
        ("node_late", "n3", "0.0"),
        ("peer_late", "n3", "1.0"),
        ("peer_round_trip_seconds", "n3", "1.4"),
    ]


@pytest.mark.parametrize(
    ("accept", "form"),
    [
        (
            "application/openmetrics-text;version=1.0.0;q=0.5,"
            "application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.3,"
            "*/*;q=0.2",  # Prometheus
            TextFormat.OPEN_METRICS,
        ),
        ("text/plain;version=0.0.4;q=1,*/*;q=0.1", TextFormat.PROMETHEUS),
        ("", TextFormat.PROMETHEUS),
    ],
)
def test_format_is_negotiated_from_the_accept_header(accept: str, form: TextFormat) -> None:
    assert negotiate_format(accept) is form


def test_requests_are_exported_by_outcome_with_cumulative_latency_buckets() -> None:
    text = format_metrics(STATUS)
    outcomes = re.findall(r'operation="(\w+)",outcome="(\w+)"} (\d+)', text)
    assert ("scan", "rejected", "0") in outcomes
    used = [sample for sample in outcomes if sample[2] != "0"]
    assert used == [("put", "ok", "10"), ("put", "rejected", "5"), ("put", "unknown", "2")]
    buckets = dict(re.findall(r'le="(.*?)".*"put"} (\d+)', text))
    assert [buckets[le] for le in ("0.0001", "0.0002", "10.0", "+Inf")] == ["1", "6", "6", "10"]
    assert re.findall(r'_(count|sum){.*"put"} (.*)', text) == [("count", "10.0"), ("sum", "50.5")]


@pytest.mark.parametrize(("fields", "is_known"), [({}, False), ({"requests": {}}, True)])
def test_only_an_older_node_has_no_request_samples(fields: object, is_known: bool) -> None:
    node = node_status("n1", "up", snapshot=msgspec.convert(fields, NodeSnapshot))
    text = format_metrics(msgspec.structs.replace(STATUS, nodes=(node,)))
    assert ("kvctl_requests_total" in text) == ("kvctl_request_duration" in text) == is_known


def test_non_local_listen_address_is_rejected(kvctl: Command) -> None:
    make_cluster()
    outcome = kvctl("metrics", "--listen", "a..b:0")
    assert outcome.code == 2 and "not a local address" in outcome.stderr


def test_every_metric_has_a_panel_and_panels_do_not_overlap(kvctl: Command) -> None:
    panels = kvctl("metrics", "--grafana").document["panels"]
    queries = " ".join(panel["targets"][0]["expr"] for panel in panels)
    assert set(re.findall(r"kvctl_\w+", queries)) == SAMPLES
    top_row = [panel["title"] for panel in panels if panel["gridPos"]["y"] == 0]
    assert top_row == ["successful requests", "failed attempts", "request latency"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    for first, second in combinations([panel["gridPos"] for panel in panels], 2):
        assert (
            first["y"] + first["h"] <= second["y"]
            or first["x"] + first["w"] <= second["x"]
            or second["x"] + second["w"] <= first["x"]
        )


def test_the_state_panel_counts_the_nodes_that_are_up_and_names_the_others(kvctl: Command) -> None:
    panels = kvctl("metrics", "--grafana").document["panels"]
    assert all(panel["description"] for panel in panels)
    [panel] = [panel for panel in panels if panel["title"] == "node state"]
    up, others = (target["expr"] for target in panel["targets"])
    assert re.fullmatch(r'sum by \(cluster\) \(kvctl_node_state{.*,kvctl_node_state="up"}\)', up)
    assert re.fullmatch(r'kvctl_node_state{.*,kvctl_node_state!="up"} == 1', others)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"accepts_writes": False},
        {"blocked": "force-removal"},
        {"screening": "stale disk"},
        {"clock_disputed": True},
    ],
)
def test_a_node_that_serves_no_requests_does_not_accept_writes(fields: dict[str, object]) -> None:
    node = node_status("n1", "up", snapshot=msgspec.structs.replace(SNAPSHOT, **fields))
    text = format_metrics(msgspec.structs.replace(STATUS, nodes=(node,)))
    assert re.findall(r"^kvctl_accepts_writes\{.*\} (.*)", text, re.M) == [
        "0.0" if fields else "1.0"
    ]


def test_alert_rules_refer_to_existing_metrics(kvctl: Command) -> None:
    rules = re.sub(r"\{.*?\}", " ", kvctl("metrics", "--alerts").text)
    named = set(re.findall(r"\bkvctl_\w+(?=[{\[ ])", rules))
    assert named
    assert named <= SAMPLES


@pytest.fixture
def serve() -> Iterator[Serve]:
    """A function that serves a collector's output on a free port."""
    with ExitStack() as stack:

        def start(collect: Collect) -> ScrapeServer:
            server = stack.enter_context(ScrapeServer("127.0.0.1", 0, collect))
            thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
            thread.start()
            stack.callback(thread.join)
            stack.callback(server.shutdown)
            return server

        yield start


def fetch(server: ScrapeServer, path: str = "/metrics", **headers: str) -> tuple[HTTPResponse, str]:
    with closing(
        HTTPConnection("127.0.0.1", server.server_address[1], timeout=DEADLINE_S)
    ) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response, response.read().decode()


def test_each_scrape_collects_fresh_metrics(serve: Serve) -> None:
    texts = iter(("first", "second"))
    server = serve(lambda form, _: f"{next(texts)} in {form}")
    for text, form in (("first", TextFormat.OPEN_METRICS), ("second", TextFormat.PROMETHEUS)):
        response, body = fetch(server, Accept=form)
        assert (response.status, body) == (200, f"{text} in {form}")
        assert response.headers["Content-Type"] == form
    assert fetch(server, "/other")[0].status == 404


@pytest.mark.parametrize(("told", "patience_s"), [("2", 1.0), ("", inf), ("soon", inf)])
def test_collection_timeout_is_shorter_than_the_scrape_timeout(
    serve: Serve, told: str, patience_s: float
) -> None:
    server = serve(lambda _, given_s: str(given_s))
    header = {"X-Prometheus-Scrape-Timeout-Seconds": told} if told else {}
    assert fetch(server, **header)[1] == str(patience_s)


def test_head_request_returns_headers_without_a_body(serve: Serve) -> None:
    server = serve(lambda *_: "the figures")
    with closing(
        HTTPConnection("127.0.0.1", server.server_address[1], timeout=DEADLINE_S)
    ) as connection:
        for method, text in (("HEAD", b""), ("GET", b"the figures")):  # On the same connection.
            connection.request(method, "/metrics")
            response = connection.getresponse()
            length = response.headers["Content-Length"]
            assert (response.status, length, response.read()) == (200, "11", text)


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("localhost:9464", 200),
        ("[::1]:9464", 200),
        ("host.docker.internal:9464", 200),
        ("host.containers.internal:9464", 200),
        ("Host.Lima.internal", 200),
        ("evil.example:9464", 403),
        ("host.docker.internal.evil.example", 403),
        ("host.evil.example", 403),
        ("internal", 403),
        ("", 403),
    ],
)
def test_only_local_host_headers_are_accepted(serve: Serve, host: str, status: int) -> None:
    assert fetch(serve(lambda *_: "secret"), Host=host)[0].status == status


def test_cross_origin_malformed_and_idle_connections_are_handled_safely(
    serve: Serve, capfd: pytest.CaptureFixture[str]
) -> None:
    server = serve(lambda *_: "secret")
    for name, value in (("Origin", "http://evil.example"), ("Host", "evil.example:9464")):
        response, text = fetch(server, **{name: value})
        assert (response.status, "secret" in text) == (403, False)
    with socket.create_connection(server.server_address[:2]) as connection:
        connection.sendall(b"\x16\x03\x01\x02\r\n\r\n")
        assert "400" in connection.makefile().read()
    assert reserve_connection_fds(2 * IDLE_CONNECTIONS, 100) == 2 * IDLE_CONNECTIONS
    with ExitStack() as stack:
        for _ in range(
            IDLE_CONNECTIONS // 50
        ):  # Use batches: a full backlog delays a connect by 1 s.
            for _ in range(50):
                stack.enter_context(socket.create_connection(server.server_address[:2]))
            assert fetch(server)[1] == "secret"
    assert capfd.readouterr().err == ""


def test_missing_cluster_returns_503_with_the_reason(serve: Serve) -> None:
    response, text = fetch(serve(Mock(side_effect=UnavailableError("there is no cluster."))))
    assert (response.status, text) == (503, "there is no cluster.\n")


def test_server_keeps_its_cluster_when_a_default_cluster_is_created(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scrape_later(server: ScrapeServer, poll_interval: float) -> None:
        make_cluster("default")
        assert b'cluster="shop"' in server.collect(TextFormat.PROMETHEUS, inf)

    make_cluster("shop")
    monkeypatch.setattr(ScrapeServer, "serve_forever", scrape_later)
    assert kvctl("metrics", "--listen", ":0").code == 0


def test_listen_address_defaults_to_loopback() -> None:
    assert parse_address(":9464") == parse_address("9464") == ("127.0.0.1", 9464)
    assert parse_address("0.0.0.0:1") == ("0.0.0.0", 1)
    assert parse_address("[::1]:9464") == ("::1", 9464)
    for invalid in ("", ":", "host", ":65536", ":-1", f":{'9' * 5000}"):
        with pytest.raises(InvalidRequestError, match="invalid listen address"):
            parse_address(invalid)


def test_counter_that_a_node_does_not_report_is_omitted() -> None:
    earlier = node_status("n1", "up", snapshot=NodeSnapshot())
    text = format_metrics(
        ClusterStatus(cluster="c", quorum=STATUS.quorum, epoch=1, nodes=(earlier,))
    )
    assert "kvctl_bloom_hits" in text and "kvctl_row_cache_hits" not in text
