"""The `--partial` option of `scan` and `conflicts`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.client import ScanGaps
from kvctl.engine.capabilities import Capability
from kvctl_node.advice import Advice
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import FailureCause

Partial = Annotated[
    bool,
    "Continue past token ranges that have no read quorum, and report them on stderr.",
    Capability.PARTIAL_SCANS,
]


@contextmanager
def reporting_gaps(run: Invocation, *, partial: bool) -> Iterator[ScanGaps | None]:
    """Yield the value for the `gaps` argument of `Client.scan`, and warn about gaps on exit.

    If `partial` is false and the scan fails for lack of a quorum, add a hint that suggests
    `--partial`, provided that the engine supports it.
    """
    gaps = ScanGaps() if partial else None
    try:
        yield gaps
    except UnavailableError as error:
        has_option = Capability.PARTIAL_SCANS in run.engine.capabilities
        if has_option and not partial and error.cause == FailureCause.SCAN_WITHOUT_QUORUM:
            hint = "add --partial to list what is reachable"
            error.advice = Advice.join(hint, error.advice, separator=", or ")
        raise
    finally:
        if gaps:
            run.out.warn(
                f"partial result: {gaps}; keys in those ranges may be missing or stale",
                Advice("run {} and {} to find the cause", ("status",), ("faults",)),
            )
