"""Sidecar processes: the gateways (`kvctl.gateway`) and the autoscaler.

Sidecars stop with the cluster. Like a node, a killed sidecar stays down until `kvctl up`, and
`kvctl status` and `kvctl doctor` report it.
"""

import time
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import asdict, replace

from kvctl.cluster.processes.elsewhere import sidecars_elsewhere
from kvctl.cluster.processes.spawn import spawn_background, start_autoscaling
from kvctl.cluster.state.autoscale import AutoscaleDocument, read_state
from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.gateway.gateway_types import GATEWAYS, REDIS, GatewayKind
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.runtime_state import read_runtime_state
from kvctl.gateway.settings import HOST, GatewaySettings
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    ProcessIdentity,
    find_background_processes,
    terminate_processes,
)
from kvctl.processes.polling import poll
from kvctl.processes.ports import check_port, is_listening, reserve_port
from kvctl.schemas.cluster import GatewayDocument, RefusedConnections
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig

SIDECAR_LABELS: Final = {
    **{kind.sidecar: f"the {kind.label}" for kind in GATEWAYS},
    "autoscale": "the autoscaler",
}
_GRACE_S: Final = 2.0
_START_TIMEOUT_S: Final = 20.0
_POLL_INTERVAL_S: Final = 0.05


def missing_sidecars(state: LockedState) -> list[str]:
    """Return the sidecars that are enabled but not running."""
    enabled = {
        **{kind.sidecar: kind.read_settings(state.directory) is not None for kind in GATEWAYS},
        "autoscale": state.config.autoscale.enabled,
    }
    return [
        name
        for name, is_enabled in enabled.items()
        if is_enabled and not find_background_processes(state.directory.path, f"--{name}")
    ]


def start_sidecar(state: LockedState, name: str) -> None:
    """Start a missing sidecar. Raises the same errors as `set_gateway`."""
    if name == "autoscale":
        start_autoscaling(state.directory)
    else:
        [kind] = [kind for kind in GATEWAYS if kind.sidecar == name]
        set_gateway(state, kind.read_settings(state.directory), kind)


# ------------------------------------------------------------------ autoscaling


def reconcile_autoscaler(state: LockedState) -> None:
    """Start or stop the autoscaler to match its settings."""
    running = find_background_processes(state.directory.path, "--autoscale")
    if not state.config.autoscale.enabled:
        terminate_processes(running, grace_s=_GRACE_S)
    elif not running and state.processes():
        start_autoscaling(state.directory)


def autoscale_document(directory: ClusterDirectory, config: ClusterConfig) -> AutoscaleDocument:
    """Return the autoscaler's settings and its latest decision."""
    latest = asdict(read_state(directory))
    at_ms = latest.pop("at_ms")
    del latest["is_held_by_cpu"]
    return AutoscaleDocument(
        **asdict(config.autoscale),
        **latest,
        running=bool(find_background_processes(directory.path, "--autoscale"))
        or "autoscale" in sidecars_elsewhere(directory),
        age_ms=time.time_ns() // 1_000_000 - at_ms if at_ms else None,
    )


# ------------------------------------------------------------------ gateways


def find_gateway(directory: Path, kind: GatewayKind[Any] = REDIS) -> list[ProcessIdentity]:
    """Return a gateway's processes, or an empty list if it is not running."""
    return find_background_processes(directory, kind.flag)


def is_serving[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    directory: ClusterDirectory, settings: SettingsT, kind: GatewayKind[Any] = REDIS
) -> bool:
    """Return True if this cluster's gateway process holds the configured port.

    A successful connection would prove nothing, because another server may be using the port.
    """
    processes = find_gateway(directory.path, kind)
    return any(is_listening(process.pid, settings.port) for process in processes)


def gateway_document(
    directory: ClusterDirectory, kind: GatewayKind[Any] = REDIS
) -> GatewayDocument:
    """Describe a gateway, which counts as running only if it listens on the configured port."""
    settings, processes = kind.read_settings(directory), find_gateway(directory.path, kind)
    is_elsewhere = not processes and kind.sidecar in sidecars_elsewhere(directory)
    # Another release's process may not enforce the generated secret.
    is_outdated = bool(processes) and directory.written_by() != VERSION
    is_running = settings is not None and (is_elsewhere or is_serving(directory, settings, kind))
    reported = read_runtime_state(directory, kind) if is_running else None
    return GatewayDocument(
        running=is_running,
        port=settings.port if settings else None,
        password=settings is not None
        and settings.auth
        and not (is_outdated and kind.trusts_owner(settings)),
        pid=processes[0].pid if processes else None,
        refused=msgspec.convert(reported.refused if reported else {}, RefusedConnections),
    )


def set_gateway[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    state: LockedState, settings: SettingsT | None, kind: GatewayKind[Any] = REDIS
) -> None:
    """Start a gateway, or restart it if its settings or its secret have changed.

    Stop it if `settings` is None. Port 0 keeps the port of a running gateway, and otherwise chooses
    a free one and saves it. Raises `ConfigError`, `PortTakenError` or `NodeStartError`.
    """
    running = find_gateway(state.directory.path, kind)
    current = kind.read_settings(state.directory)
    if current is not None and not is_serving(state.directory, current, kind):
        current = None
    if settings is not None and settings.port == 0:
        with reserve_port(state.directory, HOST) as port:
            set_gateway(state, replace(settings, port=current.port if current else port), kind)
        return
    if settings is not None:  # validate before changing anything
        kind.check(settings)
        secret = kind.access(state.directory, settings).secret
        reported = read_runtime_state(state.directory, kind)
        # Another release's process may not enforce the same settings.
        is_current = settings == current and not state.is_from_other_release()
        if is_current and reported is not None and reported.uses(secret):
            return
        if current is None or current.port != settings.port:
            check_port(HOST, settings.port, kind.label)
    terminate_processes(running, grace_s=_GRACE_S)
    if settings is None:
        kind.disable(state.directory)
    else:
        kind.write_settings(state.directory, settings)
        _start_gateway(state.directory, settings, kind)


def _start_gateway[SettingsT: (GatewaySettings, HttpGatewaySettings)](
    directory: ClusterDirectory, settings: SettingsT, kind: GatewayKind[Any]
) -> None:
    """Start a gateway's process, and wait until it accepts connections."""
    spawn_background(directory, kind.sidecar, kind.flag, kind.name)
    for _ in poll(_START_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
        if is_serving(directory, settings, kind):
            return
        if not find_gateway(directory.path, kind):
            log_path = directory.background_log_path(kind.sidecar)
            log_lines = log_path.read_text(errors="replace").splitlines()
            reason = log_lines[-1] if log_lines else "the process exited immediately"
            raise NodeStartError(f"the {kind.label} failed to start: {reason}")
    raise WaitTimeoutError(
        f"the {kind.label} did not accept connections within {_START_TIMEOUT_S:.0f} s"
    )
