"""Tests that evaluate the alerting rules with promtool, on the exporter's own output."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping
from importlib.resources import files
from pathlib import Path

import msgspec
import pytest

from kvctl.engine.reports import ClusterStatus
from kvctl.metrics.exposition import format_metrics
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.status import NodeSnapshot
from tests.cli.cli_run import Command
from tests.support.node_statuses import node_status

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed"),
]
ALL = "n1 n2 n3"
NO_QUORUM, PARTITION = "KvctlWriteQuorumUnreachable", "KvctlNetworkPartition"
ERROR_RATIO = "KvctlHighErrorRatio"
Alerts = Mapping[str, str]
"""The nodes for which each alert fires, or "" for an alert about the whole cluster."""
Check = Callable[[str, str, int, Alerts], None]


def metrics(sides: str = ALL, **fields_of_n1: object) -> str:
    """Return the metrics of a cluster that is split as in `n1 / n2 n3`. Omitted nodes are dead."""
    nodes = {name: node_status(name, "dead", snapshot=None) for name in ALL.split()}
    for side in map(str.split, sides.split("/")):
        for name in side:
            peers = {peer: {"reachable": peer in side} for peer in nodes if peer != name}
            fields = {"peers": peers, "requests": {}, **(fields_of_n1 if name == "n1" else {})}
            nodes[name] = node_status(name, "up", snapshot=msgspec.convert(fields, NodeSnapshot))
    quorum = QuorumConfig(3, 2, 2)
    return format_metrics(
        ClusterStatus(cluster="shop", quorum=quorum, epoch=1, nodes=tuple(nodes.values()))
    )


CASES = {
    "healthy": (metrics(), 90, {}),
    "total partition": (metrics("n1 / n2 / n3"), 1, {NO_QUORUM: ALL, PARTITION: ALL}),
    "brief partition": (metrics("n1 / n2 / n3"), 0, {}),
    "isolated node": (metrics("n1 / n2 n3"), 1, {NO_QUORUM: "n1", PARTITION: ALL}),
    "dead node": (metrics("n1 n2"), 1, {"KvctlNodeNotUp": "n3"}),
    "dead majority": (metrics("n1"), 1, {"KvctlNodeNotUp": "n2 n3", NO_QUORUM: "n1"}),
    "rejections": (metrics(requests={"get": {"ok": 940, "rejected": 60}}), 1, {ERROR_RATIO: ""}),
    "unknown outcomes": (metrics(requests={"put": {"unknown": 60}}), 1, {ERROR_RATIO: ""}),
    "rare failures": (metrics(requests={"get": {"ok": 960}, "put": {"rejected": 40}}), 1, {}),
    "one failed request": (metrics(requests={"put": {"rejected": 3}}), 1, {}),
    "past failures": (metrics(requests={"get": {"rejected": 60}}), 6, {}),
    "full disk": (metrics(accepts_writes=False), 1, {"KvctlNodeTakesNoWrites": "n1"}),
    "corruption": (metrics(storage={"corrupt_records": 1}), 0, {"KvctlDamagedRecords": "n1"}),
    "recent hints": (metrics(hints=1), 14, {}),
    "old hints": (metrics(hints=1), 15, {"KvctlHintsNotDelivered": "n1"}),
    "rebuild": (metrics(unproven_partitions=1), 60, {"KvctlRebuildingForLong": "n1"}),
    "siblings": (metrics(conflicts=1), 60, {"KvctlConflicts": "n1"}),
    "wrong key": (metrics(transport={"handshakes_refused": 1}), 0, {"KvctlStrangersKnock": "n1"}),
}
"""The metrics during a failure, the minutes that it has lasted, and the alerts that fire."""


def scraped_series(instance: str, before: str, after: str, minutes: int) -> list[dict[str, str]]:
    """Return promtool's input for one scrape of `before`, followed by scrapes of `after`."""
    first, later = (dict(re.findall(r"^(\w.*)} (\S+)$", text, re.M)) for text in (before, after))
    return [
        {
            "series": f'{series},instance="{instance}"}}',
            "values": f"{value} {later[series]}+0x{minutes}"
            if series in later
            else f"{value} stale",
        }
        for series, value in first.items()
    ]


def with_target_node_label(text: str) -> str:
    """Relabel metrics as Prometheus does if the scrape target has its own `node` label."""
    return text.replace(',node="', ',exported_node="').replace("} ", ',node="host"} ')


@pytest.fixture
def check_alerts(kvctl: Command, tmp_path: Path) -> Check:
    """A function that asserts which alerts fire some minutes after the metrics have changed.

    Prometheus also scrapes a healthy cluster of the same name, which must not affect the alerts.
    """
    (tmp_path / "rules.yml").write_text(kvctl("metrics", "--alerts").text)

    def check(before: str, after: str, minutes: int, expected: Alerts) -> None:
        label = "exported_node" if "exported_node" in before else "node"
        firing = {
            "expr": f'count by (alertname, {label}) (ALERTS{{alertstate="firing"}})',
            "eval_time": f"{minutes + 1}m",
            "exp_samples": [
                {"labels": f'{{alertname="{alert}",{matcher}}}', "value": 1}
                for alert, nodes in expected.items()
                for matcher in [f'{label}="{node}"' for node in nodes.split()] or [""]
            ],
        }
        series = scraped_series("failing", before, after, minutes)
        series += scraped_series("healthy", before, before, minutes)
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [firing]}
        path = tmp_path / "test.yml"
        path.write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
        subprocess.run(["promtool", "test", "rules", path], check=True)

    return check


@pytest.mark.parametrize("case", CASES)
def test_a_failure_fires_exactly_its_alerts(check_alerts: Check, case: str) -> None:
    check_alerts(metrics(), *CASES[case])


@pytest.mark.parametrize("case", ["healthy", "isolated node", "dead majority", "rejections"])
def test_alerts_fire_if_the_target_has_a_node_label(check_alerts: Check, case: str) -> None:
    after, minutes, alerts = CASES[case]
    check_alerts(with_target_node_label(metrics()), with_target_node_label(after), minutes, alerts)


def test_promtool_accepts_the_grafana_queries(kvctl: Command, tmp_path: Path) -> None:
    rules = [
        {"record": f"panel{panel['id']}{target['refId']}", "expr": target["expr"]}
        for panel in kvctl("metrics", "--grafana").document["panels"]
        for target in panel["targets"]
    ]
    text = json.dumps({"groups": [{"name": "panels", "rules": rules}]})
    (tmp_path / "panels.yml").write_text(text.replace("$__rate_interval", "1m"))
    subprocess.run(["promtool", "check", "rules", tmp_path / "panels.yml"], check=True)


@pytest.mark.parametrize("running", [ALL, "n1 n2", ""])
def test_node_state_panel_counts_the_nodes_that_are_up(
    kvctl: Command, tmp_path: Path, running: str
) -> None:
    panels = kvctl("metrics", "--grafana").document["panels"]
    (targets,) = (panel["targets"] for panel in panels if panel["title"] == "node state")
    up, others = (target["expr"].replace("$cluster", "shop") for target in targets)
    dead = set(ALL.split()) - set(running.split())
    expected = {
        up: [{"labels": '{cluster="shop"}', "value": 3 - len(dead)}],
        f"sum by (node, kvctl_node_state) ({others})": [
            {"labels": f'{{node="{node}",kvctl_node_state="dead"}}', "value": 1} for node in dead
        ],
    }
    test = {
        "interval": "1m",
        "input_series": scraped_series("host", metrics(), metrics(running), 1),
        "promql_expr_test": [
            {"expr": expr, "eval_time": "1m", "exp_samples": samples}
            for expr, samples in expected.items()
        ],
    }
    (tmp_path / "test.yml").write_text(json.dumps({"tests": [test]}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test.yml"], check=True)


def test_promtool_accepts_the_configuration_in_the_manual(kvctl: Command, tmp_path: Path) -> None:
    page = files("kvctl.manual").joinpath("guides/monitoring.md").read_text(encoding="utf-8")
    (config,) = re.findall(r"```yaml\n(.*?)```", page, re.S)
    (tmp_path / "prometheus.yml").write_text(config)
    (tmp_path / "kvctl.rules.yml").write_text(kvctl("metrics", "--alerts").text)
    subprocess.run(["promtool", "check", "config", tmp_path / "prometheus.yml"], check=True)


def test_every_rule_fires_in_some_case(kvctl: Command) -> None:
    rules = re.findall(r"alert: (\w+)", kvctl("metrics", "--alerts").text)
    assert set(rules) == {alert for _, _, alerts in CASES.values() for alert in alerts}


def test_a_total_partition_of_real_nodes_fires_alerts(kvctl: Command, check_alerts: Check) -> None:
    try:
        assert kvctl("up", "-n", "3").code == 0
        before = kvctl("metrics").text
        assert kvctl("partition", "n1", "n2", "n3").code == 0
        assert kvctl("wait", "noticed").code == 0
        assert kvctl("put", "k", "v").code == 3
        after_one = kvctl("metrics").text
        for _ in range(15):
            assert kvctl("put", "k", "v").code == 3
        after_many = kvctl("metrics").text
    finally:
        kvctl("down", "--purge")
    check_alerts(before, after_one, 1, {NO_QUORUM: ALL, PARTITION: ALL})
    check_alerts(before, after_many, 1, {NO_QUORUM: ALL, PARTITION: ALL, ERROR_RATIO: ""})
