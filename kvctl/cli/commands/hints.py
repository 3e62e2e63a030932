"""Hinted handoff commands: `hints` and `handoff`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command
from kvctl.cli.render.explain import explain_hints
from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.schemas.replication import HintFilesDocument, HintsDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import HintQueueRow

_HINT_COLUMNS: Columns = {
    "HOLDER": "holder",
    "TARGET": "target",
    ">HINTS": "count",
    ">BYTES": "bytes",
    ">OLDEST": lambda queue: format_duration(queue.oldest_ms / 1000),
    ">DELIVERED": "delivered",
    "STATE": "state",
}
_HINT_FILE_COLUMNS: Columns = {
    "HOLDER": "holder",
    "TARGET": "target",
    ">HINTS": "count",
    ">FILES": "files",
    ">OLDEST": lambda queue: queue.files and format_duration(queue.oldest_ms / 1000),
}


@command("hints", needs=Capability.HINTS, ignore_broken_pipe=True)
def hints(
    run: Invocation,
    action: Annotated[
        Literal["hold", "release"] | None,
        "[hold|release]",
        "`hold` pauses hint delivery and `release` resumes it.",
        Capability.HINT_CONTROL,
    ] = None,
    *,
    explain: Explain = False,
) -> None:
    """Show the hints stored for unreachable nodes.

    In each row, the HOLDER node stores writes that the TARGET node missed, with one hint per key.
    If you pause delivery with `hold`, it stays paused until you use `release` or the holder
    restarts.

    STATE is `delivering`, or what blocks the queue: `held`, `target down` (it is not responding),
    `unreachable` (from the holder), `target full` or `holder full` (a full disk), `target busy` or
    `holder busy` (a flush backlog), `unacknowledged` (the last batch timed out) or `corrupt` (the
    hinted records are unreadable).

    Examples:
      kvctl hints             list pending hints by holder and target
      kvctl hints hold        pause delivery so that you can inspect the hints
      kvctl hints release     resume delivery
    """
    if action is None:
        document = run.engine.hints(timeout_s=run.options.timeout)
    else:
        document = run.engine.hold_hints(action == "hold")
    _show_hints(run, document, is_query=action is None)
    if action is not None:
        paused_note = "paused hint delivery; run `kvctl hints release` to resume it"
        run.out.note_if_table(paused_note if action == "hold" else "resumed hint delivery")
    elif isinstance(document, HintsDocument) and not explain:
        blocked = (queue for queue in document.queues if queue.state != HintState.DELIVERING)
        for reason, queues in _by_reason(blocked).items():
            count = pluralize(sum(queue.count for queue in queues), "hint is", "hints are")
            run.out.note_if_table(f"{count} waiting: {reason}")
    if isinstance(document, HintFilesDocument) and not all(row.files for row in document.queues):
        run.out.note_if_table(
            "Cassandra does not list the newest hints for an unreachable node until it is back"
        )
    if explain and isinstance(document, HintsDocument):
        run.out.explain(explain_hints(document))
    if document.silent:
        run.out.warn(
            f"no response from {', '.join(document.silent)}; any hints stored there are not listed"
        )


@command("handoff", needs=Capability.HINT_CONTROL, ignore_broken_pipe=True)
def handoff(
    run: Invocation,
    nodes: Annotated[
        Names, "NODE", "Nodes that should deliver their stored hints (default: all).", known_nodes
    ] = (),
) -> ExitCode:
    """Deliver pending hints now and wait until none remain.

    If a queue cannot drain, for example because its target is unreachable or has a full disk, the
    command says why and exits with code 1.

    Examples:
      kvctl handoff
      kvctl handoff n4
    """
    remaining = run.engine.deliver_hints(*nodes, timeout_s=run.wait_timeout_s)
    _show_hints(run, remaining, is_query=False)
    if remaining.silent:
        run.out.warn(
            f"no response from {', '.join(remaining.silent)}; "
            "any hints stored there were not delivered"
        )
    if remaining.queues:
        summary = "; ".join(
            ", ".join(f"{row.count} from {row.holder} to {row.target}" for row in rows)
            + f" ({reason})"
            for reason, rows in _by_reason(remaining.queues).items()
        )
        remedies = dict.fromkeys(REMEDIES[queue.state] for queue in remaining.queues)
        run.out.warn(f"undelivered hints: {summary}", hint="; ".join(remedies))
    return ExitCode.NO if remaining.queues or remaining.silent else ExitCode.DONE


def _by_reason(queues: Iterable[HintQueueRow]) -> dict[str, list[HintQueueRow]]:
    groups: dict[str, list[HintQueueRow]] = {}
    for queue in queues:
        groups.setdefault(queue.reason, []).append(queue)
    return groups


def _show_hints(
    run: Invocation, document: HintsDocument | HintFilesDocument, *, is_query: bool
) -> None:
    columns = _HINT_COLUMNS if isinstance(document, HintsDocument) else _HINT_FILE_COLUMNS
    show = run.out.result if is_query else run.out.action_result
    show(document, Table.from_items(document.queues, columns), document.queues)
    if not document.queues:
        run.out.note_if_table("no pending hints")
    if document.dropped:
        dropped = pluralize(document.dropped, "hint was", "hints were")
        run.out.note(f"{dropped} dropped; run `kvctl repair` to synchronize the replicas")
