"""The arguments of a scan, which are validated without loading the driver."""

from typing import NamedTuple

from kvctl.client import ScanGaps
from kvctl.client.arguments import as_bytes, check_count
from kvctl.engine.capabilities import Capability
from kvctl.extensions.cassandra.results import unsupported
from kvctl_node.config.data_centers import Quorum


class ScanQuery(NamedTuple):
    """The arguments of `KeyValueClient.scan` that Cassandra supports."""

    prefix: bytes
    keys_only: bool
    limit: int | None
    r: Quorum | None
    via: str | None


def scan_query(
    prefix: str | bytes,
    *,
    keys_only: bool,
    conflicts_only: bool,
    limit: int | None,
    r: Quorum | None,
    via: str | None,
    gaps: ScanGaps | None,
) -> ScanQuery:
    """Validate the arguments that need no connection. Raises `InvalidRequestError`."""
    if conflicts_only:
        raise unsupported(Capability.SIBLINGS)
    if gaps is not None:
        raise unsupported(Capability.PARTIAL_SCANS)
    if limit is not None:
        check_count(limit, "`limit`")
    return ScanQuery(as_bytes(prefix, "prefix"), keys_only, limit, r, via)
