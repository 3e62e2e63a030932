"""Moving records in and out: load and dump, both streaming.

`load` keeps many requests in flight, but never two for the same key, so the last line of a key
wins. A file is sorted by the owners of its keys, some thousand lines at a time (`read_ahead`). A
refused record does not stop it: it names the record, continues, and exits with 1 at the end. The
client retries a request without an answer under the same id. If its fate is still unknown after
that, `load` says so; loading the file again is safe.
"""

from __future__ import annotations

import io
import os
import stat
from collections.abc import Iterable
from contextlib import ExitStack
from typing import IO, Annotated

from kvctl.cli.commands.data.records.moving import Mover, connect, define
from kvctl.cli.commands.data.records.outcome import Outcome, exit_code
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import At, Prefix, ReadQuorum, Target, WriteQuorum
from kvctl.cli.parameters import Between
from kvctl.client import GetResult
from kvctl.cluster.replicas.records.loading import Loader
from kvctl.cluster.replicas.records.read_ahead import in_ring_order
from kvctl.cluster.replicas.records.record_lines import read_lines, record_document
from kvctl.errors import ExitCode
from kvctl.experiments.check.targets.store_client import EXPIRY, StoreClient
from kvctl.output.terminal.progress import Progress
from kvctl.output.terminal.streams import open_stdin
from kvctl_node.errors import InvalidRequestError


@command("load", goes_on=True)
def load(
    run: Invocation,
    file: Annotated[str, "FILE", "A file of JSON Lines; - is standard input."] = "-",
    *,
    w: WriteQuorum = None,
    in_flight: Annotated[
        int | None, "Requests under way at once (default: 256, or 20 a node).", Between(1, 4096)
    ] = None,
    target: Target = "",
    at: At,
    merge: Annotated[str | None, "CMD", "With --target: settle siblings, as resolve does."] = None,
    dry_run: Annotated[bool, "With --target: only print what would be made there first."] = False,
) -> ExitCode:
    """Import records from JSON or JSON Lines.

    Records are {"key","value","enc"}, or {"key","siblings":[...]}, which is restored as siblings:
    one a line, in an array, or over several lines. Overwrites what is there; of several records
    with one key the last wins. A record that is refused is named on stderr (after the first 20 they
    are counted), the rest goes on, and the exit code is 1; if the worst was a write whose fate is
    unknown, it is 4. When no node answers any more, or none acknowledges anything, it stops, and
    says what was stored: 4 if something may have been, else 5.

    With --target everything is read back in the end, and a difference means exit code 1.

    Examples:
      kvctl load records.jsonl
      kvctl -c a dump | kvctl -c b load
      kvctl dump | kvctl load --target cassandra://localhost
    """
    if not target and (merge is not None or dry_run):
        raise InvalidRequestError("--merge and --dry-run are for --target.")
    with ExitStack() as stack:
        if not dry_run:
            stream, size = _open(file, stack)
        client = stack.enter_context(connect(run, target, at, w=w))
        if target:
            define(run, client, dry_run=dry_run)
        if dry_run:
            return ExitCode.DONE
        in_flight = in_flight or client.usual_in_flight
        outcome, lines = Outcome(run), read_lines(stream, file)
        if target:
            loader: Loader = Mover(outcome.on_refusal, in_flight=in_flight, merge=merge)
        else:
            loader = Loader(outcome.on_refusal, in_flight=in_flight, w=w)
            lines = lines if size is None else in_ring_order(lines)
        wanted = not run.out.quiet and not run.out.is_json
        with Progress("load", total=size, wanted=wanted) as progress, outcome.summed_up(loader):
            loader.load(client, lines, progress.advance)
    return exit_code(loader)


def _open(file: str, stack: ExitStack) -> tuple[IO[bytes], int | None]:
    """The stream to read, and how large it is; None for a pipe, where the next line may take its
    time."""
    try:
        if file == "-":
            stream = open_stdin("there is nothing to load.", "name a file, or pipe JSON Lines in.")
        else:
            stream = stack.enter_context(open(file, "rb"))  # noqa: PTH123, SIM115 - the stack closes it
        found = os.fstat(stream.fileno())
    except io.UnsupportedOperation:  # not a file: a Python program that calls kvctl has replaced it
        return stream, None
    except OSError as error:
        raise InvalidRequestError(f"cannot read {file}: {error.strerror}.") from error
    return stream, found.st_size if stat.S_ISREG(found.st_mode) else None


@command("dump")
def dump(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    r: ReadQuorum = None,
    sort: Annotated[bool, "In the order of the keys, to compare two dumps; in memory."] = False,
    target: Target = "",
    at: At,
) -> ExitCode:
    """Export all records as JSON Lines.

    Always JSON Lines, whatever -o says; kvctl load reads them back, siblings included. Streams in
    bounded memory, in the order of the ring. Deleted keys do not appear. It is no snapshot: a key
    written meanwhile appears with its old or its new value. What a record cannot have of another
    store is told; if whole keys are left out, the exit code is 1.

    Examples:
      kvctl dump > all.jsonl
      kvctl dump user: | gzip > users.gz
      diff <(kvctl -c a dump --sort) <(kvctl -c b dump --sort)
      kvctl dump | kvctl load --target etcd://localhost:2379
    """
    wanted = not run.out.quiet and not run.out.is_terminal
    with connect(run, target, at, r=r) as client, Progress("dump", wanted=wanted) as progress:
        results: Iterable[GetResult] = client.scan(prefix, r=r)
        for result in sorted(results, key=lambda one: one.key) if sort else results:
            if result.found:
                run.out.json_line(record_document(result))
                progress.advance()
    run.out.note(f"{progress.records} record{'' if progress.records == 1 else 's'} written.")
    left_out: dict[str, int] = client.left_out if isinstance(client, StoreClient) else {}
    for what, count in left_out.items():
        run.out.warn(f"left out: {what.format(f'{count} key' + 's' * (count != 1))}.")
    return ExitCode.NO if left_out.keys() - {EXPIRY} else ExitCode.DONE
