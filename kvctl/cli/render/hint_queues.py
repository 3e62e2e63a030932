"""The table of hint queues, which `hints` and `handoff` print."""

from collections.abc import Iterable

from kvctl.cli.context import Invocation
from kvctl.schemas.replication import HintFilesDocument, HintsDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.durations import format_duration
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
