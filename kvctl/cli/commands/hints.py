"""`kvctl hints`: show the hints stored for unreachable nodes."""

from typing import Annotated, Literal

from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain
from kvctl.cli.registration import command
from kvctl.cli.render.hint_queues import by_reason, explain_hints, show_hints, summarize_hints
from kvctl.cluster.hint_states import HintState
from kvctl.engine.base import Engine
from kvctl.engine.roles import HintControl
from kvctl.errors import ExitCode
from kvctl.schemas.replication import HintFilesDocument, HintsDocument
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice


@command("hints", needs=Engine, ignore_broken_pipe=True)
def hints(
    run: Invocation,
    action: Annotated[
        Literal["hold", "release"] | None,
        "[hold|release]",
        "`hold` pauses hint delivery and `release` resumes it.",
        HintControl,
    ] = None,
    *,
    explain: Explain = False,
) -> ExitCode:
    """Show the hints stored for unreachable nodes.

    In each row, the HOLDER node stores writes that the TARGET node missed, with one hint per key.
    If you pause delivery with `hold`, it stays paused until you use `release` or the holder
    restarts. `hold` and `release` exit with code 1 if a running node does not respond. To see the
    hinted keys, run `kvctl inspect --node HOLDER`.

    STATE is `delivering`, or what blocks the queue: `held`, `target down` (it has exited, is paused
    or is marked down), `unreachable` (a failed link), `target late` (it is running, but too slow to
    respond), `target full` or `holder full` (a full disk), `target busy` or `holder busy` (a flush
    backlog), `unacknowledged` (the last batch timed out) or `corrupt` (the hinted records are
    unreadable).

    Examples:
      kvctl hints             list pending hints by holder and target
      kvctl hints hold        pause delivery so that you can inspect the hints
      kvctl hints release     resume delivery
    """
    if action is None:
        document = run.engine.hints(timeout_s=run.options.timeout)
    else:
        document = HintControl.of(run.engine).hold_hints(action == "hold")
    if explain and isinstance(document, HintsDocument):
        run.out.explain(summarize_hints(document.queues))
    show_hints(run, document, is_query=action is None)
    if action is not None:
        # A node without a process needs no request, because it starts with delivery on.
        if missed := [name for name in document.silent if name in run.engine.running_pids()]:
            run.out.warn(
                f"skipped {', '.join(missed)}: no response",
                hint=Advice("run {} to see why", ("status",)),
            )
            return ExitCode.NO
        paused_note = "paused hint delivery; run `kvctl hints release` to resume it"
        run.out.note_if_table(paused_note if action == "hold" else "resumed hint delivery")
    elif isinstance(document, HintsDocument) and not explain:
        blocked = (queue for queue in document.queues if queue.state != HintState.DELIVERING)
        for reason, queues in by_reason(blocked).items():
            count = pluralize(sum(queue.count for queue in queues), "hint is", "hints are")
            run.out.note_if_table(f"{count} waiting: {reason}")
        if document.queues:
            holder = document.queues[0].holder
            run.out.note_if_table(
                Advice(
                    "run {} to list {holder}'s records and their hints",
                    ("inspect", "--node", holder),
                    holder=holder,
                )
            )
    if isinstance(document, HintFilesDocument) and not all(row.files for row in document.queues):
        run.out.note_if_table(
            "Cassandra does not list the newest hints for an unreachable node until it is back"
        )
    if explain and isinstance(document, HintsDocument):
        run.out.explain(explain_hints(document.queues))
    if document.silent:
        run.out.warn(
            f"no response from {', '.join(document.silent)}; any hints stored there are not listed"
        )
    return ExitCode.DONE
