"""The Grafana dashboard: request rate, errors and latency, and then a panel per other metric."""

import json
from collections.abc import Iterator
from pathlib import Path
from string import ascii_uppercase
from typing import Any, NamedTuple

from kvctl.metrics.exposition import CLUSTER_METRICS, COUNTER, NODE_METRICS

_COLUMNS, _PANEL_WIDTH, _PANEL_HEIGHT = 3, 8, 7
_DATA_SOURCE = {"type": "prometheus", "uid": "${source}"}
_CLUSTER = 'cluster=~"$cluster"'
_NODE_LEGEND = "{{node}} {{exported_node}}"
"""Prometheus renames `node` to `exported_node` if the scrape target has a label of that name."""
_FEATURED_METRICS = (
    "kvctl_keys",
    "kvctl_messages_received",
    "kvctl_cpu_seconds",
    "kvctl_hints",
    "kvctl_conflicts",
    "kvctl_resident_bytes",
)
"""The metrics whose panels follow the summary panels."""
_SUMMARIZED_METRICS = ("kvctl_requests", "kvctl_request_duration_seconds", "kvctl_node_state")
_UNITS = {"bytes": "bytes", "seconds": "s", "ratio": "percentunit"}
_RATE_UNITS = {"bytes": "Bps", "seconds": "percentunit"}
"""Grafana units for counter rates. CPU seconds per second is a fraction of one core."""


class _Panel(NamedTuple):
    title: str
    description: str
    unit: str
    queries: dict[str, str]
    """The PromQL expression for each legend format."""


def grafana_dashboard() -> str:
    """Return an importable Grafana dashboard as JSON."""
    dashboard = json.loads(Path(__file__).with_suffix(".json").read_bytes())
    panels = (*_summary_panels(), *_metric_panels())
    dashboard["panels"] = [_panel_document(panel, index) for index, panel in enumerate(panels)]
    return json.dumps(dashboard, indent=2) + "\n"


def _rate(sample: str, *matchers: str) -> str:
    return f"rate({sample}{{{','.join((_CLUSTER, *matchers))}}}[$__rate_interval])"


def _summary_panels() -> Iterator[_Panel]:
    served = _rate("kvctl_requests_total", 'outcome="ok"')
    failed = _rate("kvctl_requests_total", 'outcome!="ok"')
    buckets = f"sum by (cluster, le) ({_rate('kvctl_request_duration_seconds_bucket')})"
    is_up = f'kvctl_node_state{{{_CLUSTER},kvctl_node_state="up"}}'
    other_states = f'kvctl_node_state{{{_CLUSTER},kvctl_node_state!="up"}}'
    yield _Panel(
        "successful requests",
        "Client requests served per second.",
        "reqps",
        {"{{cluster}} {{operation}}": f"sum by (cluster, operation) ({served})"},
    )
    yield _Panel(
        "failed attempts",
        "Rejections and unknown outcomes per second. A client may try a request on every node.",
        "ops",
        {"{{cluster}} {{outcome}}": f"sum by (cluster, outcome) ({failed})"},
    )
    yield _Panel(
        "request latency",
        "Latency of successful requests, as measured by the nodes.",
        "s",
        {
            "{{cluster}} p50": f"histogram_quantile(0.5, {buckets})",
            "{{cluster}} p99": f"histogram_quantile(0.99, {buckets})",
        },
    )
    yield _Panel(
        "node state",
        "Number of nodes that are up. Every other node has a line at 1 that names its state.",
        "short",
        {
            "{{cluster}} nodes up": f"sum by (cluster) ({is_up})",
            _NODE_LEGEND + " {{kvctl_node_state}}": f"{other_states} == 1",
        },
    )


def _metric_panels() -> Iterator[_Panel]:
    metrics = CLUSTER_METRICS | {metric.name: (metric.kind, metric.help) for metric in NODE_METRICS}
    legend = _NODE_LEGEND + " {{peer}} {{socket}} {{reason}} {{parameter}}"
    for name in dict.fromkeys((*_FEATURED_METRICS, *metrics)):
        if name in _SUMMARIZED_METRICS:
            continue
        kind, description = metrics[name]
        suffix = name.rpartition("_")[2]
        if kind == COUNTER:
            unit, query = _RATE_UNITS.get(suffix, "ops"), _rate(f"{name}_total")
        else:
            unit, query = _UNITS.get(suffix, "short"), f"{name}{{{_CLUSTER}}}"
        title = name.removeprefix("kvctl_").replace("_", " ")
        yield _Panel(title, description, unit, {legend: query})


def _panel_document(panel: _Panel, index: int) -> dict[str, Any]:
    row, column = divmod(index, _COLUMNS)
    return {
        "id": index + 1,
        "type": "timeseries",
        "title": panel.title,
        "description": panel.description,
        "gridPos": {
            "x": column * _PANEL_WIDTH,
            "y": row * _PANEL_HEIGHT,
            "w": _PANEL_WIDTH,
            "h": _PANEL_HEIGHT,
        },
        "datasource": _DATA_SOURCE,
        "fieldConfig": {"defaults": {"unit": panel.unit}, "overrides": []},
        "targets": [
            {"refId": letter, "datasource": _DATA_SOURCE, "expr": query, "legendFormat": legend}
            for letter, (legend, query) in zip(ascii_uppercase, panel.queries.items(), strict=False)
        ],
    }
