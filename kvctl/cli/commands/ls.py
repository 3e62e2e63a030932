"""`kvctl ls`: list the clusters in the home directory."""

from datetime import datetime

from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.cluster.home import Home
from kvctl.terminal.output import Columns, Table
from kvctl_node.advice import Advice


@command("ls")
def ls(run: Invocation) -> None:
    """List the clusters on this machine."""
    clusters = Home().clusters()
    columns: Columns = {
        "NAME": "name",
        ">NODES": "nodes",
        ">RUNNING": "running",
        "EPHEMERAL": lambda cluster: "yes" if cluster.ephemeral else "no",
        "EXPIRES": lambda cluster: _format_timestamp(cluster.expires_ms),
        "PROBLEM": "problem",
    }
    run.out.result({"clusters": clusters}, Table.from_items(clusters, columns), clusters)
    if not clusters:
        run.out.note_if_table(Advice("no clusters found; run {} to create one", ("up",)))


def _format_timestamp(at_ms: int) -> str:
    if not at_ms:
        return "-"
    return datetime.fromtimestamp(at_ms / 1000).isoformat(sep=" ", timespec="seconds")
