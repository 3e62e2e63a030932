"""`kvctl metrics`: print or serve node metrics, a Grafana dashboard or alerting rules."""

from errno import EADDRNOTAVAIL
from functools import partial
from math import inf
from pathlib import Path
from socket import gaierror
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import check_mutually_exclusive
from kvctl.cli.registration import command, prechecks, validates
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.errors import PortTakenError
from kvctl.health.status_report import assess_status, with_lateness
from kvctl.metrics.exposition import TextFormat, format_metrics
from kvctl.metrics.grafana import grafana_dashboard
from kvctl.metrics.server import CONNECTIONS_MAX, ScrapeServer, parse_address
from kvctl_node.errors import InvalidRequestError
from kvctl_node.runtime.fd_limits import client_fd_budget, reserve_connection_fds

METRICS_TIMEOUT_S = 1.0
_ASSETS_DIR = Path(__file__).parents[2] / "metrics"


@command("metrics", needs=BuiltinOnly("metrics"))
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
    if grafana:
        run.out.content(grafana_dashboard().encode())
    elif alerts:
        run.out.content((_ASSETS_DIR / "alerts.yml").read_bytes())
    elif listen is not None:
        _serve(run, listen)
    else:
        run.out.content(_collect(run, TextFormat.OPEN_METRICS).encode())


@validates(metrics)
def _validate(listen: str | None, grafana: bool, alerts: bool) -> None:
    check_mutually_exclusive(listen=listen, grafana=grafana, alerts=alerts)


@prechecks(metrics)
def _precheck_address(listen: str | None) -> None:
    if listen is not None:
        parse_address(listen)


def _collect(run: Invocation, text_format: TextFormat, timeout_max_s: float = inf) -> str:
    timeout_s = min(run.options.timeout or METRICS_TIMEOUT_S, timeout_max_s)
    status = run.engine.status(timeout_s=timeout_s)
    assessment = assess_status(status, run.engine.config)
    return format_metrics(with_lateness(status, assessment), text_format)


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
