"""The notes of `ring` and `where` about unresponsive nodes and unavailable keyspaces."""

from kvctl.cli.context import Invocation
from kvctl.engine.base import STATUS_TIMEOUT_S
from kvctl.engine.capabilities import Capability
from kvctl.engine.protocols import Ring
from kvctl.engine.reports import describe_unavailable
from kvctl.terminal.output import OutputFormat


def warn_of_unavailable_keyspaces(run: Invocation) -> None:
    """Run a health check, unless the output is for a script, which should not wait for one."""
    is_table = run.out.format is OutputFormat.TABLE
    if Capability.KEYSPACES in run.engine.capabilities and is_table and not run.out.quiet:
        status = run.engine.status(timeout_s=run.options.timeout or STATUS_TIMEOUT_S)
        for outage in status.unavailable or ():
            run.out.warn(describe_unavailable(outage))


def current_ring(run: Invocation) -> Ring:
    """Return the ring, with a note if no running node reported it."""
    snapshot = run.engine.ring(timeout_s=run.request_timeout_s)
    if not snapshot.is_live:
        run.out.note("no nodes are responding; the ring was computed from the configuration")
    return snapshot
