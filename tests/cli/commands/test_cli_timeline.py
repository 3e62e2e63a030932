"""Tests for `kvctl timeline`, on the log files of a cluster that is down."""

import re
from collections.abc import Iterable
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import EVENTS_MAX, LOAD_MAX
from kvctl.cli.commands import timeline
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.client_load import ClientLoad, append_row
from kvctl.schemas.timeline import TimelineDocument
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent
from tests.cli.cli_run import Command
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills_and_recovery


def write_logs(shop: ClusterDirectory, events: Iterable[NodeEvent], first_seq: int = 1) -> None:
    by_node: dict[str, list[bytes]] = {}
    for event in events:
        lines = by_node.setdefault(event.node, [])
        lines.append(replace(event, seq=first_seq + len(lines), clock={}).to_line() + b"\n")
    for name, lines in by_node.items():
        path = shop.operator_log_path if name == OPERATOR else shop.node(name) / EVENT_FILE
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"".join(lines) + b'{"torn":')


@pytest.fixture(autouse=True)
def one_minute_later(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(time_ns=lambda: to_ms(60) * 1_000_000)
    monkeypatch.setattr(timeline, "time", clock)


def texts(kvctl: Command, *options: str) -> list[str]:
    return [row["text"] for row in kvctl("timeline", "-o", "jsonl", *options).lines]


@pytest.fixture
def history(shop: ClusterDirectory) -> History:
    """Two kills, as far as the nodes of `shop` have logged them."""
    history = two_kills_and_recovery()
    history.events = [event for event in history.events if event.node != "n3"]
    return history


def test_an_incident_has_its_cause_detection_cost_and_recovery(
    shop: ClusterDirectory, history: History, kvctl: Command
) -> None:
    write_logs(shop, history.events)
    append_row(shop.client_load_path, ClientLoad(to_ms(19), 9000, "a", "bench", True, rejected=90))
    outcome = kvctl("timeline", "-o", "json")
    document = msgspec.convert(outcome.document, TimelineDocument)
    assert [(row.kind, row.sources, row.failed) for row in document.rows[3:]] == [
        ("member_down", ("n1",), 0),
        ("operator_killed", (OPERATOR,), 0),
        ("requests_failed", ("n1",), 3000),
        ("client_requests_failed", ("bench",), 90),
        ("operator_started", (OPERATOR,), 0),
        ("hint_delivered", ("n1",), 0),
        ("member_alive", ("n1",), 0),
    ]
    assert (document.rows[6].at, document.rows[6].until) == (to_ms(10), to_ms(19))
    assert (document.incomplete_before, outcome.stderr) == (None, "")
    plain = [line.split("\t")[1] for line in kvctl("timeline", "--rows").text.splitlines()]
    assert plain == [row.text for row in document.rows]
    [incident] = document.incidents
    assert kvctl("timeline").text.splitlines() == list(incident.lines)
    assert [(cause.kind, cause.nodes, cause.at, cause.until) for cause in incident.causes] == [
        ("operator_killed", ("n2",), to_ms(1), to_ms(19)),
        ("operator_killed", ("n3",), to_ms(10), to_ms(19)),
    ]
    assert (incident.at, incident.until, incident.detected_at) == (to_ms(1), to_ms(21), to_ms(1))
    assert (incident.cost.requests, incident.cost.failed, incident.cost.unmeasured_ms) == (
        90,
        90,
        11_000,
    )
    assert (incident.cost.no_write_ms, incident.marked_down_ms) == (None, {"n2": 15_000})
    assert [(item.at, item.causes, item.cost and item.cost.failed) for item in incident.phases] == [
        (to_ms(1), (0,), None),
        (to_ms(10), (0, 1), 90),
        (to_ms(19), (), None),
    ]
    assert (incident.failed_attempts, incident.hints_delivered, incident.ongoing) == (
        3000,
        10,
        False,
    )


def test_since_keeps_every_incident_that_overlaps_the_period_whole(
    shop: ClusterDirectory, history: History, kvctl: Command
) -> None:
    write_logs(shop, history.events)
    assert kvctl("timeline", "--since=39s").text == kvctl("timeline").text != ""
    outcome = kvctl("timeline", "--since=38s", terminal=True)
    assert outcome.text == "" and "no incidents" in outcome.stderr


def test_since_keeps_an_incident_whose_cause_is_still_in_force(
    shop: ClusterDirectory, kvctl: Command
) -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "link", "n1>n2", delay_ms=5)
    write_logs(shop, history.events)
    [incident] = kvctl("timeline", "--since=5s", "-o", "json").document["incidents"]
    assert (incident["causes"][0]["fault"], incident["causes"][0]["until"]) == ("f1", None)
    assert (incident["cost"], incident["detected_at"], len(incident["in_force"])) == (None, None, 1)


@pytest.mark.parametrize(("days", "is_dated"), [(0, False), (2, True)])
def test_rows_that_span_days_have_dates(
    shop: ClusterDirectory, kvctl: Command, days: int, is_dated: bool
) -> None:
    history = History()
    for second in (1 - days * 86_400, 2):
        history.add("n1", second, "clock_corrected", by_ms=9)
    write_logs(shop, history.events)
    lines = kvctl("timeline", "--rows").text.splitlines()
    assert [bool(re.match(r"\d{4}-\d\d-\d\d \d\d:", line)) for line in lines] == [is_dated] * 2


def test_since_keeps_a_row_that_reaches_into_the_period_whole(
    shop: ClusterDirectory, history: History, kvctl: Command
) -> None:
    write_logs(shop, history.events)
    assert texts(kvctl, "--since=45s") == texts(kvctl)[-4:]
    assert texts(kvctl, "--since=45s")[0].startswith("3,000 attempts failed")
    assert texts(kvctl, "--since=5s") == []
    assert kvctl("timeline", "--since", "soon").code == 2


def test_minor_rows_need_all_and_individual_writes_have_none(
    shop: ClusterDirectory, kvctl: Command
) -> None:
    history = History()
    for kind in ("key_written", "merkle_built", "key_written"):
        history.add("n1", 1, kind, keys=7)
    write_logs(shop, history.events)
    assert texts(kvctl) == []
    assert texts(kvctl, "--all") == ["n1 built its Merkle tree (7 keys)"]


def test_failures_of_the_last_seconds_are_ongoing(shop: ClusterDirectory, kvctl: Command) -> None:
    append_row(shop.client_load_path, ClientLoad(to_ms(59), 1000, "a", "T", True, unknown=1))
    [row] = kvctl("timeline", "-o", "jsonl").lines
    assert row["ongoing"] and row["text"] == "1 request from T failed within 1s, ongoing"


def test_the_dashboards_limits_do_not_apply(shop: ClusterDirectory, kvctl: Command) -> None:
    history = History()
    for _ in range(EVENTS_MAX + 1):
        history.add("n1", 1, "hint_stored", target="n2", count=1, writes=1, queued=1)
    write_logs(shop, history.events)
    for second in range(2 * LOAD_MAX):
        row = ClientLoad(to_ms(second), 1000, "a", "bench", True, ok=1, rejected=second % 2)
        append_row(shop.client_load_path, row)
    clients, hints = texts(kvctl)
    assert clients.startswith(f"{LOAD_MAX} requests") and f"{EVENTS_MAX + 1} hints" in hints


def test_a_rotation_is_reported_only_if_it_lost_part_of_the_period(
    shop: ClusterDirectory, history: History, kvctl: Command
) -> None:
    write_logs(shop, history.events, first_seq=900)
    outcome = kvctl("timeline", "-o", "json")
    assert (outcome.code, outcome.document["incomplete_before"]) == (0, to_ms(1))
    assert "n1, the operator" in kvctl("timeline").stderr
    assert kvctl("timeline", "--since=45s", "-o", "json").document["incomplete_before"] is None


@pytest.mark.parametrize(("suffix", "expected"), [("1", None), ("2", to_ms(5))])
def test_the_clients_log_may_have_lost_rows_once_it_has_all_of_its_files(
    shop: ClusterDirectory, kvctl: Command, suffix: str, expected: int | None
) -> None:
    append_row(shop.client_load_path, ClientLoad(to_ms(5), 1000, "a", "bench", True, ok=1))
    shop.client_load_path.rename(f"{shop.client_load_path}.{suffix}")
    assert kvctl("timeline", "-o", "json").document["incomplete_before"] == expected


def test_a_corrupt_client_log_has_no_rows(shop: ClusterDirectory, kvctl: Command) -> None:
    shop.client_load_path.with_name(f"{shop.client_load_path.name}.2").write_text("garbage\n")
    assert texts(kvctl) == []
