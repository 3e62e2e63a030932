"""`kvctl load`: import a stream of records.

`load` keeps many requests in flight, but never two for the same key, so the last record for a key
wins. A file is sorted by token a few thousand lines at a time (see
`kvctl.transfer.writes.token_sort`). A rejected record does not stop the import: `load` reports each
cause at the end and exits with code 1. The client retries an unanswered request with the same
request ID. If the outcome is still unknown, `load` reports the record as indeterminate, and it is
safe to load the file again.
"""

import io
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack
from typing import IO, TYPE_CHECKING, Annotated

from kvctl.cli.backpressure import backpressure_for
from kvctl.cli.commands.load_options import InputOptions
from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, Target, WriteQuorum
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command, validates
from kvctl.cli.render.load_summary import LoadReporter, load_exit_code
from kvctl.cli.target_client import connect_target
from kvctl.client import Client
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.terminal.progress import Progress
from kvctl.terminal.streams import has_stdin, open_stdin
from kvctl.transfer.formats.format_detection import read_entries
from kvctl.transfer.formats.input_stream import GZIP_SIGNATURE, read_chunks
from kvctl.transfer.formats.reader_types import InputEntry
from kvctl.transfer.writes.backpressure import bulk_in_flight
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl.transfer.writes.token_sort import in_ring_order
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.cluster import PARTITIONS_MAX
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.extensions.targets.client_adapter import StoreClient
    from kvctl_node.config.data_centers import Quorum

_InFlight = Annotated[
    int | None,
    "Maximum number of requests in flight (default: 1024, or 256 for Cassandra and --target).",
    Between(1, 4096),
]
_Merge = Annotated[
    str | None,
    "CMD",
    "Shell command that merges siblings, as in `kvctl resolve --merge`. Requires --target.",
]
_DryRun = Annotated[
    bool,
    "Print the schema that would be created, count the records that would be rejected, and load "
    "nothing. Requires --target.",
]


@command("load", needs=Capability.LOAD, unless="target", ignore_broken_pipe=True)
def load(
    run: Invocation,
    file: Annotated[
        str, "FILE", "JSON, CSV or TSV file, optionally gzipped, or - for standard input."
    ] = "-",
    *,
    source: InputOptions,
    w: WriteQuorum = None,
    in_flight: _InFlight = None,
    target: Target = "",
    at: DcOptions,
    merge: _Merge = None,
    dry_run: _DryRun = False,
) -> ExitCode:
    """Import records from JSON, JSON Lines, CSV or TSV.

    The format is detected from the content. By default, kvctl reads the JSON fields or the CSV or
    TSV columns named `key` and `value`. Use --key and --value to choose other fields or columns.
    Existing values are overwritten. If the input repeats a key, its last record wins, and the
    summary counts the replacements. A record whose `expires_ms` has passed is skipped and counted.
    A counter or a set replaces the key's current value, so loading a file twice does not double a
    counter. See `kvctl help records-reference` for all formats.

    A rejected record does not stop the import. Each reason for rejection is reported once, at the
    end. The exit code is 1 if any record was rejected, if an export says that it is incomplete, or
    if --key or --key-template gave different records the same key. Otherwise, it is 4 if the
    outcome of any write is unknown.

    If all nodes stop responding or acknowledging writes, the import stops and reports what was
    stored. The exit code is then 4 if any record may have been stored, and 5 otherwise.

    With --target, all records are read back afterward, and any mismatch results in exit code 1.

    Examples:
      kvctl load records.jsonl
      kvctl load users.csv --key email
      kvctl load orders.csv --key-template 'order:{user}:{id}'
      kvctl load mongo.json.gz --key '_id.$oid'
      kvctl load copy.tsv --no-header --quoting backslash
      kvctl -c a dump | kvctl -c b load
      kvctl dump | kvctl load --target cassandra://localhost
    """
    if dry_run:
        return _dry_run(run, file, source, target, at, w, has_merge=merge is not None)
    with ExitStack() as stack:
        stream, size = _open_input(file, stack)
        reporter = LoadReporter(run)
        client: KeyValueClient | StoreClient
        loader: Loader
        if target:
            from kvctl.extensions.targets import load as external  # noqa: PLC0415 - an extension

            client = stack.enter_context(connect_target(run, target, at, w=w))
            external.ensure_schema(run, client, dry_run=False)
            in_flight = in_flight or client.usual_in_flight
            loader = external.ExternalLoader(
                client, reporter.on_rejection, in_flight=in_flight, merge=merge
            )
        else:
            client = stack.enter_context(run.connect(at, w=w))
            backpressure = backpressure_for(run, client, w)
            in_flight = in_flight or bulk_in_flight(client, backpressure)
            tally = LoadTally(reporter.on_rejection)
            loader = Loader(tally, in_flight=in_flight, w=w, backpressure=backpressure)
        entries = _entries(read_chunks(stream, loader.on_idle), source, reporter)
        if size is not None and not target:
            partitions = (
                run.engine.config.partitions if isinstance(client, Client) else PARTITIONS_MAX
            )
            entries = in_ring_order(entries, partitions)
        with _input_progress(run, "load", stream, size) as progress, reporter.summarizing(loader):
            loader.load(client, entries, progress.advance)
    reporter.require_distinct_keys()
    reporter.require_complete_input()
    return load_exit_code(loader.tally)


@validates(load)
def _validate(source: InputOptions, target: str, merge: str | None, dry_run: bool) -> None:
    source.validated()
    if not target and (merge is not None or dry_run):
        raise InvalidRequestError("--merge and --dry-run require --target")


def _dry_run(
    run: Invocation,
    file: str,
    source: InputOptions,
    target: str,
    at: DcOptions,
    w: Quorum | None,
    *,
    has_merge: bool,
) -> ExitCode:
    """Print the missing schema, and fail if a load would reject the input or any of its records."""
    from kvctl.extensions.targets.load import ensure_schema  # noqa: PLC0415 - an extension
    from kvctl.extensions.targets.load_preview import LoadPreview  # noqa: PLC0415

    with ExitStack() as stack:
        opened = _open_input(file, stack) if run.raw_values("file") or has_stdin() else None
        with connect_target(run, target, at, w=w) as client:
            ensure_schema(run, client, dry_run=True)
        if opened is None:
            run.out.note("no records were checked; to check them, specify a file or use a pipe")
            return ExitCode.DONE
        stream, size = opened
        reporter = LoadReporter(run)
        preview = LoadPreview(has_merge=has_merge, is_cassandra=target.startswith("cassandra://"))
        chunks = read_chunks(stream, on_idle=lambda: None)
        with _input_progress(run, "read", stream, size) as progress:
            for entry in _entries(chunks, source, reporter):
                preview.add(entry)
                progress.advance(entry.size)
    preview.report(run.out)
    reporter.warn_about_input()
    reporter.require_distinct_keys(dry_run=True)
    reporter.require_complete_input()
    return ExitCode.NO if preview.rejected else ExitCode.DONE


def _entries(
    chunks: Iterator[bytes],
    source: InputOptions,
    reporter: LoadReporter,
) -> Iterator[InputEntry]:
    """Return the input's entries, which pass through the reporter."""
    options = source.validated()
    entries = reporter.announce_format(read_entries(chunks, options, reporter.input))
    return reporter.watch_keys(entries) if options.key and not source.allow_repeats else entries


def _input_progress(run: Invocation, label: str, stream: IO[bytes], size: int | None) -> Progress:
    is_enabled = not run.out.quiet and not run.out.is_json
    return Progress(label, total=_content_size(stream, size), enabled=is_enabled)


def _content_size(stream: IO[bytes], size: int | None) -> int | None:
    """Return the size of a regular file's content, or None if it is unknown or compressed."""
    return None if size is None or os.pread(stream.fileno(), 2, 0) == GZIP_SIGNATURE else size


def _open_input(file: str, stack: ExitStack) -> tuple[IO[bytes], int | None]:
    """Open the input and return it with its size in bytes.

    The size is None for anything but a regular file, such as a pipe, where reads may block.
    """
    try:
        if file == "-":
            stream = open_stdin(
                "no input to load", "specify a file, or pipe records to standard input"
            )
        else:
            stream = stack.enter_context(open(file, "rb"))  # noqa: PTH123, SIM115 - the stack closes it
        info = os.fstat(stream.fileno())
    except io.UnsupportedOperation:  # The calling program replaced stdin with a non-file object.
        return stream, None
    except OSError as error:
        hint: Hint = ""
        if isinstance(error, IsADirectoryError):
            hint = Advice(
                "specify a file, or run {} if the directory is a backup", ("restore", "DIR")
            )
        raise InvalidRequestError(f"cannot read {file}: {error.strerror}", hint) from error
    return stream, info.st_size if stat.S_ISREG(info.st_mode) else None
