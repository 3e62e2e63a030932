"""`kvctl faults` and `kvctl heal`: list and remove the injected faults."""

from collections.abc import Collection
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.diagnosis import revival_commands
from kvctl.cli.registration import command
from kvctl.cli.render.faults import fault_columns
from kvctl.engine.base import Engine
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.reports import DEAD, STOPPED
from kvctl.engine.roles import HiddenFaults, NetworkFaults
from kvctl.schemas.faults import FaultsDocument, HealedDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice, Hint
from kvctl_node.errors import InvalidRequestError

_PROCESS_STATE_TIMEOUT_S = 0.1
"""The timeout of a health check whose purpose is the state of the processes, not their replies."""


@command("faults", needs=NetworkFaults)
def faults(
    run: Invocation,
    *,
    reveal: Annotated[
        bool, "Make the hidden faults visible, without healing them.", HiddenFaults
    ] = False,
) -> None:
    """List active faults and how many messages each affected.

    Queries the running nodes. For a node that is not running, the faults are read from its data
    directory. For a clock or disk fault, the LINKS column lists the nodes. A fault that was
    injected with --hidden is listed without its kind, links, effect or hits.

    Examples:
      kvctl faults
      kvctl faults --reveal
      kvctl faults -o json | jq '.faults[].hits'
    """
    if reveal:
        HiddenFaults.of(run.engine).reveal_faults()
    active = NetworkFaults.of(run.engine).faults()
    table = Table.from_items(active, fault_columns(run.engine.config.names))
    run.out.result(FaultsDocument(active), table, active)
    if not active:
        run.out.note_if_table("no active faults")


@command("heal", needs=NetworkFaults, ignore_broken_pipe=True)
def heal(
    run: Invocation,
    fault: Annotated[str, "ID", "ID of the fault to remove (default: all faults)."] = "",
) -> None:
    """Remove one or all injected faults.

    Prints what each fault was, even if it was hidden. Returns once the running nodes use the healed
    links again and no longer find them late, or with a warning after 5 seconds (20 on Cassandra).
    Run `kvctl wait converged` to wait for the replicas to catch up. A killed, stopped or paused
    node stays that way until you run `kvctl start NODE`, `kvctl resume NODE` or `kvctl reset`.

    Requests and other messages that are already delayed still arrive when their delay ends, so a
    write can take effect after this command returns.

    Examples:
      kvctl heal          remove all faults
      kvctl heal f2       remove one fault
    """
    try:
        healed = NetworkFaults.of(run.engine).heal(fault)
    except InvalidRequestError as error:
        if fault in ("all", *run.engine.config.names):
            hint = Advice(
                "run {} to remove all faults, or {} to list their IDs", ("heal",), ("faults",)
            )
            error.advice = _revival_hint(run.engine, fault) or hint
        raise
    document = HealedDocument(healed.faults, healed.later)
    table = Table.from_items(healed, _healed_columns(run.engine.config.names))
    run.out.action_result(document, table, document.healed)
    if not healed:
        run.out.note_if_table("no active faults to heal")
    if healed.later:
        run.out.warn(
            f"no response from {summarize_list(healed.later)}; "
            "the heal will take effect when the node resumes",
            hint=Advice("run {} to check the state of each node", ("status",)),
        )
    if not (fault or run.out.quiet) and (revival := _revival_hint(run.engine)):
        run.out.note(f"hint: {revival}")


def _healed_columns(members: Collection[str]) -> Columns:
    return {
        "HEALED": "id",
        "KIND": "kind",
        ">HITS": "hits",
        "LINKS": lambda fault: format_links(fault, members),
        "EFFECT": format_effect,
    }


def _revival_hint(engine: Engine, node: str = "") -> Hint:
    """Name the commands that bring back the nodes that are down or paused, or only `node`."""
    nodes = engine.status(timeout_s=_PROCESS_STATE_TIMEOUT_S).nodes
    if all(row.state in (DEAD, STOPPED) for row in nodes):
        return Advice("no node is running; run {} to start the cluster", ("up",))
    commands = revival_commands({row.id: row.state for row in nodes if node in ("", row.id)})
    wording = "`heal` does not bring nodes back; run " + " and ".join("{}" for _ in commands)
    return Advice(wording, *commands) if commands else ""
