"""`kvctl down`: stop a cluster, and optionally delete it."""

from typing import Annotated

from kvctl.cli.confirm import require_name_if_ephemeral, require_named_cluster
from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.engine.roles import ClusterControl
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice


@command("down", needs=ClusterControl, ignore_broken_pipe=True)
def down(
    run: Invocation, *, purge: Annotated[bool, "Delete the cluster and all of its data."] = False
) -> None:
    """Stop a cluster; add --purge to delete its data.

    Each node finishes its current work before it exits. A node that does not exit within the
    timeout is killed; no acknowledged writes are lost.

    To delete a cluster other than `default`, with --purge or because it is ephemeral, name it with
    -c or KVCTL_CLUSTER.

    Examples:
      kvctl down              stop all nodes and keep their data
      kvctl down --purge      stop all nodes and delete the cluster
    """
    if purge:
        require_named_cluster(run, "down")
    else:
        require_name_if_ephemeral(run, "down")
    report = ClusterControl.of(run.engine).down(purge=purge, grace_s=run.options.timeout or 10.0)
    if report.killed:
        run.out.warn(
            f"killed {summarize_list(report.killed)} after the graceful shutdown timed out"
        )
    if run.out.is_json:
        run.out.json_line(report)
    elif report.purged:
        run.out.note(f"stopped and deleted cluster {report.cluster!r}")
    elif report.stopped or report.killed:
        run.out.note(
            Advice(
                "stopped cluster {cluster!r}; run {} to start it again",
                ("up",),
                cluster=report.cluster,
            )
        )
    else:
        run.out.note(f"cluster {report.cluster!r} was not running")
