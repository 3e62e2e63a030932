"""The state of a cluster: facts about processes, sockets and answers, never beliefs."""

from __future__ import annotations

import time
from typing import Annotated

from kvctl.cli.commands.experiment.fault_words import in_force_note
from kvctl.cli.invocation import Invocation, command
from kvctl.cluster.observe.facts import ClusterStatus
from kvctl.errors import ExitCode
from kvctl.output.documents.cluster import StatusDocument
from kvctl.output.terminal.output import Columns, OutputFormat, Table

STATUS_TIMEOUT_S = 1.0
WATCH_INTERVAL_S = 1.0
_DEAD = {
    "gateway": "the gateway for clients of Redis is dead; kvctl up starts it again.",
    "autoscale": "autoscaling is on, and its process is dead; kvctl up starts it again.",
}
"""A process that should run beside the nodes → what to say if it does not."""


@command("status")
def status(
    run: Invocation,
    *,
    watch: Annotated[bool, "Show it again every second, until Ctrl-C."] = False,
    check: Annotated[bool, "Exit with 1 unless every node is up."] = False,
) -> ExitCode:
    """Show the state and health of each node.

    States: up, unresponsive (process there, no answer), paused, stopped, dead, joining, leaving.
    KEYS is how many a node holds, as owner or as stand-in. Injected faults in force are named below
    the table; they make no node less up. Nor does a full disk: it is named, too, and kvctl doctor
    exits with 1 for it.

    Examples:
      kvctl status                                    a table
      kvctl status --check && deploy                  exit code 1 unless all nodes are up
      kvctl status -o json | jq -r '.nodes[].state'   for scripts
    """
    run.out.goes_on = check and not watch  # the exit code is what was asked for
    cluster = run.cluster()
    while True:
        status = cluster.status(timeout_s=run.options.timeout or STATUS_TIMEOUT_S)
        if watch:
            run.out.clear_screen()
        _show(run, status)
        if not watch:
            return ExitCode.NO if check and not status.healthy else ExitCode.DONE
        time.sleep(WATCH_INTERVAL_S)


def _show(run: Invocation, status: ClusterStatus) -> None:
    quorum, is_table = status.quorum, run.out.format is OutputFormat.TABLE
    title = (
        f"{status.cluster}: N={quorum.n} R={quorum.r} W={quorum.w} {quorum.mode}, "
        f"epoch {status.epoch}"
    )
    columns: Columns = {
        "NODE": "id",
        **({"DC": "dc"} if any(node.dc for node in status.nodes) else {}),
        "STATE": "state",
        ">PID": "pid",
        "ENDPOINT": lambda node: node.endpoint.removeprefix("tcp://" * is_table),
        "ZONE": lambda node: node.zone or "-",
        ">CAP": lambda node: f"{node.capacity:g}",
        ">SHARE": lambda node: f"{node.share:.1%}",
        ">KEYS": "keys",
        ">HINTS": "hints",
        ">CONFL": "conflicts",
        # A terminal is narrow: there, reasons, which are sentences, go below the table.
        **({} if is_table else {"REASON": "reason"}),
    }
    run.out.result(StatusDocument.from_report(status), Table.of(status.nodes, columns, title))
    for node in status.nodes:
        if node.reason:
            run.out.told(f"{node.id}: {node.reason}")
    for name in status.missing:
        run.out.note(_DEAD[name])
    if status.in_force:
        run.out.note(in_force_note(status.in_force))
