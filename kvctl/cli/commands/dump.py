"""`kvctl dump`: export a stream of records."""

import os
import re
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Annotated, Literal, cast

from kvctl.cli.context import Invocation
from kvctl.cli.forgotten_target import TARGET_HINT
from kvctl.cli.options import DcOptions, Prefix, ReadQuorum, Target
from kvctl.cli.registration import command
from kvctl.cli.target_client import connect
from kvctl.client.batch_protocols import KeyRecord
from kvctl.client.scans import pages_of
from kvctl.engine.base import Engine
from kvctl.errors import ExitCode
from kvctl.terminal.progress import Progress
from kvctl.text.plural import pluralize
from kvctl.text.store_url import is_store_url, printable_url
from kvctl.transfer.formats import csv_dump
from kvctl.transfer.formats.jsonl import record_document
from kvctl_node.advice import Advice, command_line
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join

if TYPE_CHECKING:
    from kvctl.extensions.targets.client_adapter import StoreClient

_FILE_NAME = r"\.\.?/.*|.*\.(jsonl?|ndjson|[ct]sv|tab|txt|[gx]z|bz2|zst|zip|out|dump|bak)"


@command("dump", needs=Engine, unless="target")
def dump(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    r: ReadQuorum = None,
    sort: Annotated[bool, "Sort records by key, so that dumps can be compared."] = False,
    format: Annotated[
        Literal["jsonl", "csv"],
        "Output format: `jsonl` writes one JSON record per line, and `csv` writes the columns "
        "`key`, `value` and `enc` (the encoding) and escapes spreadsheet formulas.",
    ] = "jsonl",
    target: Target = "",
    at: DcOptions,
) -> ExitCode:
    """Export all records as JSON Lines or CSV.

    The output depends on --format, not on -o. `kvctl load` can import either format, including
    siblings, counters, sets and expiry times. Records are streamed in token order, so memory use
    stays bounded. Deleted and expired keys are omitted. A dump is not a snapshot: a key written
    during the dump can have either its old or its new value.

    The argument is a key prefix. If it matches no key and looks like a file name, a pattern or a
    URL, the exit code is 2, unless it follows `--`.

    With --target, keys that the record format cannot represent, such as Redis lists, are skipped
    with a warning, and the exit code is 1.

    Examples:
      kvctl dump > all.jsonl
      kvctl dump --format csv > all.csv
      kvctl dump user: | gzip > users.gz
      diff <(kvctl -c a dump --sort) <(kvctl -c b dump --sort)
      kvctl dump | kvctl load --target etcd://localhost:2379
    """
    show_progress = not run.out.quiet and not run.out.is_terminal
    with (
        connect(run, target, at, r=r) as client,
        Progress("dump", enabled=show_progress) as progress,
    ):
        store = cast("StoreClient", client) if target else None
        if store is not None:
            _require_one_database(store.target.other_databases())
        pages: Iterator[Sequence[KeyRecord]] = filter(
            _has_records, pages_of(client.scan(prefix, r=r))
        )
        first = list(islice(pages, 1))
        if not first:
            _require_empty_source(run, prefix, store)
        if format == "csv":
            run.out.content(csv_dump.header_row())
        pages = chain(first, pages)
        if sort:
            from kvctl.transfer.key_sort import sorted_pages  # noqa: PLC0415 - keeps startup fast

            pages = sorted_pages(pages)
        for page in pages:
            with run.out.batched():
                for result in page:
                    if not result.found:
                        continue
                    if format == "csv":
                        run.out.content(csv_dump.dump_row(record_document(result)))
                    else:
                        run.out.json_line(record_document(result))
                    progress.advance()
    if progress.records or not prefix:
        run.out.note(f"exported {pluralize(progress.records, 'record')}")
    else:
        run.out.note(f"exported 0 records: no key has the prefix '{os.fsdecode(prefix)}'")
    skipped: dict[str, int] = {} if store is None else store.skipped
    for template, count in skipped.items():
        run.out.warn(f"skipped {template.format(pluralize(count, 'key'))}")
    return ExitCode.NO if skipped else ExitCode.DONE


def _has_records(page: Sequence[KeyRecord]) -> bool:
    return any(result.found for result in page)


def _require_one_database(key_counts: dict[str, int]) -> None:
    """Raise `InvalidRequestError` if the URL names no database, and others than 0 have keys."""
    if key_counts:
        others = (
            f"database {name} has {pluralize(count, 'key')}" for name, count in key_counts.items()
        )
        raise InvalidRequestError(
            f"the URL names no database, but {', '.join(others)}",
            hint="dump one database at a time, with its number after the port, as in HOST:PORT/0 "
            f"or HOST:PORT/{next(iter(key_counts))}",
        )


def _require_empty_source(run: Invocation, prefix: bytes, store: StoreClient | None) -> None:
    """Raise `InvalidRequestError` if a mistake explains why the scan found no records."""
    if store is None:
        run.engine.require_records_table()
    if (store is None or not store.skipped) and run.words_before_separator("prefix"):
        _reject_mistaken_prefix(run, prefix)


def _reject_mistaken_prefix(run: Invocation, prefix: bytes) -> None:
    """Raise `InvalidRequestError` if a prefix that no key has is a URL, a pattern or a file."""
    text = os.fsdecode(prefix)
    if is_store_url(text):
        raise InvalidRequestError(
            f"no key has the prefix '{printable_url(text)}'", hint=TARGET_HINT
        )
    if "*" in text:
        command = run.suggest("dump", *filter(None, [text.partition("*")[0]]))
        raise InvalidRequestError(
            f"no key has the prefix '{text}', in which * is not a wildcard",
            hint=Advice(
                "run {} to export every key that starts with the text before it, or put `--` "
                "before the prefix if you mean the character",
                command,
            ),
        )
    if _is_file_name(text):
        raise InvalidRequestError(
            f"no file was written: '{text}' is read as a key prefix, and no key has it",
            hint=f"run `{command_line(run.suggest('dump'))} > {shell_join(text)}` to "
            "export to that file",
        )


def _is_file_name(text: str) -> bool:
    """Return True for `all.jsonl` or `/tmp/all`, but not for a prefix such as `/services/web`."""
    if re.fullmatch(_FILE_NAME, text, re.IGNORECASE):
        return True
    directory, _, name = text.rpartition("/")
    return directory.startswith("/") and bool(name) and os.access(directory, os.W_OK)
