"""The files through which the gateways receive client faults and report on them.

    kvctl ──▶ gateway-faults.json ──polled──▶ gateway ──▶ gateway-faults-NAME.json ──▶ kvctl

The faults are on disk, so they also apply to a gateway that starts later.
"""

import logging
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.protocol.link_fault import LinkFault

POLL_INTERVAL_S: Final = 0.1

_log = logging.getLogger(__name__)


class GatewayPlan(msgspec.Struct, frozen=True):
    """The faults that apply to the gateways' connections."""

    revision: int = 0
    faults: tuple[LinkFault, ...] = ()
    cluster_resets: int = 0
    """Incremented to make the gateways discard the requests that they have not completed."""

    def active_faults(self) -> list[LinkFault]:
        """Return the faults that have not expired."""
        now_ms = time.time_ns() // 1_000_000
        return [fault for fault in self.faults if (fault.expires_ms or now_ms + 1) > now_ms]


class GatewayReport(msgspec.Struct, frozen=True):
    """The revision of the plan that a gateway has applied, and the hits of each fault."""

    revision: int = 0
    hits: dict[str, int] = {}


def read_plan(directory: ClusterDirectory) -> GatewayPlan:
    """Return the plan. A missing or corrupt file has no faults, as on a node."""
    return _read(directory.path / "gateway-faults.json", GatewayPlan)


def write_plan(directory: ClusterDirectory, plan: GatewayPlan) -> None:
    """Replace the plan. Raises `HomeError`."""
    write_private_file(directory.path / "gateway-faults.json", msgspec.json.encode(plan))


def read_report(directory: ClusterDirectory, gateway: str) -> GatewayReport:
    """Return a gateway's latest report."""
    return _read(_report_path(directory, gateway), GatewayReport)


class PlanFollower:
    """A gateway's side of the files. Call `poll`, apply the faults, and then call `report`."""

    def __init__(
        self, directory: ClusterDirectory, gateway: str, discard_requests: Callable[[], None]
    ) -> None:
        """`poll` calls `discard_requests` whenever the cluster is being reset."""
        self._discard_requests = discard_requests
        self._cluster_resets = read_plan(directory).cluster_resets
        self._directory = directory
        self._path = _report_path(directory, gateway)
        self._revision = 0
        self._reported = GatewayReport()

    def poll(self) -> list[LinkFault]:
        """Return the active faults."""
        plan = read_plan(self._directory)
        self._revision = plan.revision
        if plan.cluster_resets != self._cluster_resets:
            self._cluster_resets = plan.cluster_resets
            self._discard_requests()
        return plan.active_faults()

    def report(self, hits: dict[str, int]) -> None:
        """Confirm that the faults from the last `poll` have been applied."""
        report = GatewayReport(self._revision, hits)
        if report != self._reported:
            self._reported = report
            try:
                write_private_file(self._path, msgspec.json.encode(report))
            except HomeError as error:  # A full disk must not stop the gateway.
                _log.warning("%s", error.message)


def _report_path(directory: ClusterDirectory, gateway: str) -> Path:
    return directory.path / f"gateway-faults-{gateway}.json"


def _read[Document](path: Path, kind: type[Document]) -> Document:
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except (FileNotFoundError, NotADirectoryError, *DECODE_ERRORS):
        return kind()
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error
