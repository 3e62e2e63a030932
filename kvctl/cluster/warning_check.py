"""A complete run of the checks behind `kvctl status`, for a caller that keeps watching."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.engine.base import EngineOptions
from kvctl.engine.repair_progress import node_progress
from kvctl.engine.reports import DEAD
from kvctl.engine.status_warnings import StatusWarning, status_warnings
from kvctl_node.errors import StoreError

TIMEOUT_S = 1.0


def check_warnings(name: str, home: Path | None) -> tuple[StatusWarning, ...]:
    """Return the warnings of `kvctl status`, or its error as a warning.

    The progress of a rebuild is left out, because it is outdated long before the next check.
    """
    engine = BuiltinEngine(EngineOptions(name, home=home))
    try:
        directory, config = engine.open()
        status = engine.status(timeout_s=TIMEOUT_S)
        failing = failing_gateways(directory) if status.is_all_up else {}
    except (StoreError, OSError) as error:
        return (StatusWarning(f"the health check failed: {error}"),)
    snapshots = {node.id: node.snapshot for node in status.nodes if node.snapshot}
    progress = {item.nodes[0]: str(item) for item in node_progress(snapshots, config.partitions)}

    def with_node_details(warning: StatusWarning) -> StatusWarning:
        node = status.node(warning.node)
        hint = read_exit_reason(directory, node.id).hint if node.state == DEAD else ""
        text = warning.text.replace(progress.get(node.id, ""), "")
        return replace(
            warning,
            text="; ".join(filter(None, text.split("; "))),
            node_state=node.snapshot.state if node.snapshot else "",
            blocks_start=bool(hint) and hint in text,
        )

    warnings = status_warnings(status, failing.values())
    detailed = (with_node_details(warning) if warning.node else warning for warning in warnings)
    return tuple(warning for warning in detailed if warning.text)
