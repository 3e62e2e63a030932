"""`kvctl down`: stop a cluster, and optionally delete it."""

from __future__ import annotations

from typing import Annotated

from kvctl.cli.confirm import confirm_inferred_cluster, confirm_purge, inferred_ephemeral_cluster
from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.text.node_names import summarize_list


@command("down", needs=Capability.CLUSTER_CONTROL, ignore_broken_pipe=True)
def down(
    run: Invocation, *, purge: Annotated[bool, "Delete the cluster and all of its data."] = False
) -> ExitCode:
    """Stop a cluster; add --purge to delete its data.

    Each node finishes its current work before it exits. A node that does not exit within the
    timeout is killed; no acknowledged writes are lost.

    If neither this command nor the last `up` names the cluster, and it is not `default`, --purge
    asks for confirmation at a shell prompt. In a script, it only prints a warning.

    Examples:
      kvctl down              stop all nodes and keep their data
      kvctl down --purge      stop all nodes and delete the cluster
    """
    if purge:
        if not confirm_purge(run):
            return ExitCode.NO
    elif inferred_ephemeral_cluster(run) and not confirm_inferred_cluster(run, "delete"):
        return ExitCode.NO
    report = run.engine.down(purge=purge, grace_s=run.options.timeout or 10.0)
    if report.killed:
        run.out.warn(
            f"killed {summarize_list(report.killed)} after the graceful shutdown timed out"
        )
    if run.out.is_json:
        run.out.json_line(report)
    elif report.purged:
        run.out.note(f"stopped and deleted cluster {report.cluster!r}")
    elif report.stopped or report.killed:
        run.out.note(f"stopped cluster {report.cluster!r}; run `kvctl up` to start it again")
    else:
        run.out.note(f"cluster {report.cluster!r} was not running")
    return ExitCode.DONE
