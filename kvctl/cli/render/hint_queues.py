"""The table of hint queues, which `hints` and `handoff` print."""

from collections.abc import Iterable, Iterator, Sequence

from kvctl.cli.context import Invocation
from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.schemas.replication import HintFilesDocument, HintsDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.durations import format_duration
from kvctl.text.node_names import format_names, summarize_list
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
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


def by_reason(queues: Iterable[HintQueueRow]) -> dict[str, list[HintQueueRow]]:
    groups: dict[str, list[HintQueueRow]] = {}
    for queue in queues:
        groups.setdefault(queue.reason, []).append(queue)
    return groups


def show_hints(
    run: Invocation, document: HintsDocument | HintFilesDocument, *, is_query: bool
) -> None:
    columns = _HINT_COLUMNS if isinstance(document, HintsDocument) else _HINT_FILE_COLUMNS
    show = run.out.result if is_query else run.out.action_result
    show(document, Table.from_items(document.queues, columns), document.queues)
    if not document.queues:
        run.out.note_if_table("no pending hints")
    if document.dropped:
        dropped = pluralize(document.dropped, "hint was", "hints were")
        run.out.note(
            Advice(
                "{dropped} dropped; run {} to synchronize the replicas",
                ("repair",),
                dropped=dropped,
            )
        )


def summarize_hints(queues: Sequence[HintQueueRow]) -> Iterator[str]:
    """Yield a sentence for each state that has pending hints, which gives the reason for it."""
    for state in HintState:
        if not (group := [queue for queue in queues if queue.state == state]):
            continue
        count = sum(queue.count for queue in group)
        targets = format_names({queue.target for queue in group})
        subject = f"{pluralize(count, 'hint')} for {targets} {'is' if count == 1 else 'are'}"
        reasons = list(by_reason(group))
        if state is HintState.UNREACHABLE and len(reasons) > 1:
            reasons = ["their holders cannot reach them"]
        if state is HintState.DELIVERING:
            yield f"{subject} being delivered."
        else:
            yield f"{subject} waiting: {summarize_list(reasons, '; ')}."


def explain_hints(queues: Sequence[HintQueueRow]) -> Iterator[str]:
    """Say once how to remove each obstacle, and what a hint is."""
    blocked = (queue.state for queue in queues if queue.state != HintState.DELIVERING)
    for remedy in dict.fromkeys(str(REMEDIES[state]) for state in blocked):
        yield f"{remedy[0].upper()}{remedy[1:]}."
    if not queues:
        yield "Run `kvctl events --kind hint_stored,hint_delivered` to see earlier hints."
    yield "A hint is a write that its holder keeps for a target that missed it."
    yield "See `kvctl help hinted handoff`."
