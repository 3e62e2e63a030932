"""Waiting out a flush backlog in the commands that write or delete in bulk."""

from kvctl.cli.context import Invocation
from kvctl.client import Client, KeyValueClient
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl_node.config.data_centers import Quorum


def backpressure_for(
    run: Invocation, client: KeyValueClient, w: Quorum | None = None
) -> Backpressure | None:
    """Return a `Backpressure` that prints its waits, or None if the engine reports no backlogs."""
    if not isinstance(client, Client):
        return None
    return Backpressure(client, run.engine.config, w=w, on_wait=run.out.note)
