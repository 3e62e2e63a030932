"""`kvctl inspect`: show the records that individual nodes hold, without a coordinator."""

from collections.abc import Sequence
from functools import partial
from typing import Annotated

from kvctl.analysis.keys.copy_table import (
    HEADINGS,
    PROPOSAL_NOTE,
    copy_notes,
    copy_rows,
    describe_problem,
    plain_rows,
)
from kvctl.analysis.keys.key_verdict import describe_verdict
from kvctl.analysis.keys.stored_records import describe_record
from kvctl.cli.context import Invocation
from kvctl.cli.options import known_nodes
from kvctl.cli.registration import command, validates
from kvctl.engine.key_copies import stored_versions
from kvctl.engine.roles import Copies
from kvctl.errors import ExitCode
from kvctl.schemas.copies import NodeRecordDocument
from kvctl.terminal.output import Output, OutputFormat, Table, escape_line
from kvctl.text.escaping import escape_unprintable
from kvctl.text.width import cell_width
from kvctl_node.advice import Advice
from kvctl_node.causality.dvvset import StoredObject, decode_objects
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.inspect_messages import RecordsAnswer

_NODE_HEADINGS = ("KEY", "VERSION", "HINT FOR", "VALUE")
_PADDED_WIDTH_MAX = 40


@command("inspect", needs=Copies)
def inspect(
    run: Invocation,
    key: Annotated[bytes | None, "KEY", "Key whose copies to compare."] = None,
    *,
    node: Annotated[
        str | None, "NODE", "Node whose records to list, instead of a KEY.", known_nodes
    ] = None,
    prefix: Annotated[bytes, "PREFIX", "Key prefix to match with --node."] = b"",
) -> ExitCode:
    """Show each node's copy of a key, or one node's records.

    Each node is asked directly, so this needs no quorum, works across partitions, and repairs
    nothing. A killed or stopped node is read from its files. Siblings, tombstones, expired values
    and hints are all shown. The nodes are not read at one instant, so a write in flight can make
    their copies differ.

    On a terminal, the first line is the verdict, such as `converged`, `stale` or `conflict`, and
    each copy has its vector clock. Plain output has neither, and JSON has both.

    A version such as n1:2 is the second write of the key that n1 coordinated. `no copy` means that
    a node has no record of the key. After `no answer` or `unreadable`, what it holds is unknown.
    See `kvctl help copies columns` for the columns.

    Exits with code 1 if no node has a copy of KEY. The code is 3 if none was found but a node could
    not be read, or if the list for --node is incomplete.

    Examples:
      kvctl inspect cart:7                     compare the copies of a key
      kvctl inspect --node n1                  list everything that n1 holds
      kvctl inspect --node n1 --prefix cart:
      kvctl inspect cart:7 -o json | jq .converged
    """
    if key is not None:
        return _compare_copies(run, key)
    assert node is not None, "see _validate"
    return _list_records(run, node, prefix)


@validates(inspect)
def _validate(key: bytes | None, node: str | None, prefix: bytes) -> None:
    lists_node = node is not None and key is None
    compares_key = key is not None and node is None and not prefix
    if lists_node or compares_key:
        return
    raise InvalidRequestError(
        "missing KEY or --node" if key is None else "KEY cannot be used with --node or --prefix",
        hint=Advice(
            "run {} to compare all nodes, or {} to list the records of one",
            ("inspect", "KEY"),
            ("inspect", "--node", "NODE", "--prefix", "PREFIX"),
        ),
    )


def _compare_copies(run: Invocation, key: bytes) -> ExitCode:
    out = run.out
    copies = Copies.of(run.engine).inspect(key, timeout_s=run.request_timeout_s)
    document = copies.document
    rows_of = plain_rows if out.format is OutputFormat.PLAIN else copy_rows
    rows = [
        row for copy in document.nodes.values() for row in rows_of(copies, copy, out.format_value)
    ]
    if out.format is OutputFormat.TABLE:
        out.wrapped_line(describe_verdict(copies))
    out.result(document, Table(HEADINGS, rows), document.nodes.values())
    if not out.is_json:
        out.note_truncated()
        for note in copy_notes(copies):
            out.note(note)
    for copy in copies.unread:
        out.warn(describe_problem(copy))
    if any(copy.versions for copy in document.nodes.values()):
        if document.linearizable:
            out.note_if_table(PROPOSAL_NOTE)
        return ExitCode.DONE
    if (name := document.key) in copies.node_names:
        out.note(
            Advice(
                "hint: {name} is a node; run {} to list its records",
                ("inspect", "--node", name),
                name=name,
            )
        )
    return ExitCode.UNAVAILABLE if copies.unread else ExitCode.NO


def _list_records(run: Invocation, node: str, prefix: bytes) -> ExitCode:
    listing = _Listing(run.out)
    found = 0
    try:
        for page in run.builtin().node_records(node, prefix, timeout_s=run.request_timeout_s):
            found += len(page.keys)
            with run.out.batched():
                listing.show(page)
    finally:
        run.out.note_truncated()
    if not found:
        run.reject_pattern("inspect", prefix, "--prefix")
    run.out.end_items()
    if not found:
        matching = f" with prefix '{escape_line(prefix)}'" if prefix else ""
        run.out.note_if_table(f"{node} has no records{matching}")
    return ExitCode.DONE


class _Listing:
    """The output of `--node`. It is streamed, so the first records set the column widths."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._widths: list[int] = []

    def show(self, page: RecordsAnswer) -> None:
        """Print a page in the selected format. HOT PATH."""
        out, hints, now_ms = self._out, dict(page.hints), page.now_ms
        records = zip(page.keys, decode_objects(page.contents), strict=True)

        def document(key: bytes, stored: StoredObject) -> NodeRecordDocument:
            versions = stored_versions(stored, stored.context, now_ms)
            return NodeRecordDocument(key=key.decode(), versions=versions, hints=hints.get(key, ()))

        if out.is_json:
            for key, stored in records:
                out.json_line(document(key, stored))
            return
        rows = []
        for key, stored in records:
            out.record(partial(document, key, stored))
            targets = ",".join(hints[key]) if key in hints else "-"
            for version, value in describe_record(stored, stored.context, now_ms, out.format_value):
                rows.append((escape_line(key), version, targets, value))
        if out.format is OutputFormat.PLAIN:
            for row in rows:
                out.line("\t".join(row))
        elif rows:
            self._show_aligned(rows)

    def _show_aligned(self, rows: Sequence[Sequence[str]]) -> None:
        rows = [[escape_unprintable(cell) for cell in row] for row in rows]
        if not self._widths:
            rows = [_NODE_HEADINGS, *rows]
            *padded, _values = zip(*rows, strict=True)
            self._widths = [min(max(map(cell_width, cells)), _PADDED_WIDTH_MAX) for cells in padded]
        for *cells, value in rows:
            columns = zip(cells, self._widths, strict=True)
            aligned = [cell + " " * (width - cell_width(cell)) for cell, width in columns]
            self._out.line("  ".join([*aligned, value]))
