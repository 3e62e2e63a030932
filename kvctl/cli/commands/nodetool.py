"""`kvctl nodetool`: run Cassandra's administration tool on a node."""

import os
import sys
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import known_nodes
from kvctl.cli.registration import command
from kvctl.engine.roles import Nodetool


@command("nodetool", needs=Nodetool)
def nodetool(
    run: Invocation,
    node: Annotated[str, "NODE", "Node to connect to.", known_nodes],
    words: Annotated[list[str], "ARGS...", "The nodetool command and its options, given after --."],
) -> None:
    """Run nodetool on a node of a local Cassandra cluster.

    nodetool replaces the kvctl process, so it prints its own output and determines the exit code.
    To add or remove nodes, use `kvctl node`, which also updates the cluster's configuration.

    Examples:
      kvctl nodetool n1 -- status
      kvctl nodetool n2 -- flush kvctl
    """
    arguments = list(Nodetool.of(run.engine).nodetool_command(node, words))
    sys.stdout.flush()
    os.execv(arguments[0], arguments)
