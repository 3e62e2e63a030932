"""`kvctl metrics`: print or serve node metrics, a Grafana dashboard or alerting rules."""

from __future__ import annotations

import json
from errno import EADDRNOTAVAIL
from functools import partial
from math import inf
from pathlib import Path
from socket import gaierror
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import check_mutually_exclusive
from kvctl.cli.registration import command
from kvctl.engine.capabilities import Capability
from kvctl.errors import PortTakenError
from kvctl.metrics.exposition import (
    CLUSTER_METRICS,
    COUNTER,
    NODE_METRICS,
    TextFormat,
    format_metrics,
)
from kvctl.metrics.server import CONNECTIONS_MAX, ScrapeServer, parse_address
from kvctl_node.errors import InvalidRequestError
from kvctl_node.runtime.fd_limits import client_fd_budget, reserve_connection_fds

METRICS_TIMEOUT_S = 1.0
_ASSETS_DIR = Path(__file__).parents[2] / "metrics"
_FEATURED_METRICS = (
    "kvctl_keys",
    "kvctl_messages_received",
    "kvctl_cpu_seconds",
    "kvctl_hints",
    "kvctl_conflicts",
    "kvctl_resident_bytes",
)
"""The metrics whose panels come first in the Grafana dashboard."""
_UNITS = {"bytes": "bytes", "seconds": "s", "ratio": "percentunit"}
_RATE_UNITS = {"bytes": "Bps", "seconds": "percentunit"}
"""Grafana units for counter rates. CPU seconds per second is a fraction of one core."""


@command("metrics", needs=Capability.METRICS)
def metrics(
    run: Invocation,
    *,
    listen: Annotated[str | None, "[HOST]:PORT", "Serve the metrics over HTTP at /metrics."] = None,
    grafana: Annotated[bool, "Print a Grafana dashboard definition."] = False,
    alerts: Annotated[bool, "Print Prometheus alerting rules."] = False,
) -> None:
    """Print node metrics in OpenMetrics format.

    The -o option has no effect. With --listen, the server binds to the loopback interface unless
    you specify a host, and clients that do not request OpenMetrics get the Prometheus text format.
    If a node does not respond, only its state and its share of the ring are reported.

    Examples:
      kvctl metrics | grep kvctl_hints
      kvctl metrics --listen :9464             serve Prometheus until Ctrl-C
      kvctl metrics --grafana > kvctl.json     dashboard to import into Grafana
      kvctl metrics --alerts > kvctl.rules.yml
    """
    check_mutually_exclusive(listen=listen, grafana=grafana, alerts=alerts)
    if grafana:
        run.out.content(grafana_dashboard().encode())
    elif alerts:
        run.out.content((_ASSETS_DIR / "alerts.yml").read_bytes())
    elif listen is not None:
        _serve(run, listen)
    else:
        run.out.content(_collect(run, TextFormat.OPEN_METRICS).encode())


def _collect(run: Invocation, text_format: TextFormat, timeout_max_s: float = inf) -> str:
    timeout_s = min(run.options.timeout or METRICS_TIMEOUT_S, timeout_max_s)
    return format_metrics(run.engine.status(timeout_s=timeout_s), text_format)


def _serve(run: Invocation, address: str) -> None:
    """Serve metrics until interrupted. If the cluster stops, its nodes are reported as down."""
    host, port = parse_address(address)
    reserve_connection_fds(CONNECTIONS_MAX, client_fd_budget(len(run.engine.config.nodes)))
    try:
        server = ScrapeServer(host, port, partial(_collect, run))
    except (UnicodeError, OSError) as error:
        if isinstance(error, UnicodeError | gaierror) or error.errno == EADDRNOTAVAIL:
            raise InvalidRequestError(
                f"cannot listen on {host}: not a local address",
                hint="omit the host to use the loopback interface, as in --listen :9464",
            ) from error
        raise PortTakenError(
            f"cannot listen on {host}:{port}: {error.strerror}", hint="choose another port"
        ) from error
    with server:
        url_host = f"[{host}]" if ":" in host else host
        url = f"http://{url_host}:{server.server_address[1]}/metrics"
        run.out.note(f"serving metrics at {url}; press Ctrl-C to stop")
        server.serve_forever(poll_interval=0.1)


def grafana_dashboard() -> str:
    """Return an importable Grafana dashboard as JSON, with one panel per metric."""
    dashboard = json.loads((_ASSETS_DIR / "grafana.json").read_bytes())
    panels = dashboard["panels"]
    [state] = panels
    definitions = {name: (description, False) for name, (_, description) in CLUSTER_METRICS.items()}
    definitions |= {metric.name: (metric.help, metric.kind == COUNTER) for metric in NODE_METRICS}
    del definitions["kvctl_node_state"]
    for name in dict.fromkeys((*_FEATURED_METRICS, *definitions)):
        description, is_counter = definitions[name]
        suffix, selector = name.rpartition("_")[2], '{cluster=~"$cluster"}'
        row, column = divmod(len(panels), 3)
        target = {
            "expr": f"rate({name}_total{selector}[$__rate_interval])"
            if is_counter
            else name + selector,
            "legendFormat": "{{node}} {{peer}} {{socket}} {{reason}} {{parameter}}",
        }
        unit = _RATE_UNITS.get(suffix, "ops") if is_counter else _UNITS.get(suffix, "short")
        panel = {
            "id": len(panels) + 1,
            "title": name.removeprefix("kvctl_").replace("_", " "),
            "description": description,
            "gridPos": {**state["gridPos"], "x": column * 8, "y": row * 7},
            "fieldConfig": {"defaults": {"unit": unit}, "overrides": []},
            "targets": [{**state["targets"][0], **target}],
        }
        panels.append({**state, **panel})
    return json.dumps(dashboard, indent=2) + "\n"
