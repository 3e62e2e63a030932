"""`kvctl del --prefix`: delete the keys of a scan as they arrive, in batches of bounded size."""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import batched, chain, islice
from os import fsdecode
from typing import TYPE_CHECKING

from kvctl.cli.backpressure import backpressure_for
from kvctl.cli.context import Invocation
from kvctl.client import Client
from kvctl.client.ordered_reads import read_in_order
from kvctl.client.scans import pages_of
from kvctl.engine.capabilities import Capability
from kvctl.schemas.data import DeletePrefixDocument
from kvctl.terminal.output import OutputFormat, escape_line
from kvctl.terminal.progress import Progress
from kvctl.text.plural import pluralize
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl.transfer.writes.bulk_delete import BATCH_KEYS, context_for_delete, delete_keys
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.operations import GetOptions, WriteOptions


class PrefixDeletion:
    """The progress of deleting the keys of one scan."""

    def __init__(
        self,
        client: KeyValueClient,
        options: WriteOptions,
        backpressure: Backpressure | None,
        *,
        has_contexts: bool,
    ) -> None:
        self._client = client
        self._has_contexts = has_contexts
        self._options = options
        self._backpressure = backpressure
        self.matched = self.deleted = self.unknown = 0
        self.is_scan_complete = False
        self.error: StoreError | None = None
        """The first failure."""

    def run(self, results: Iterator[GetResult], progress: Progress) -> None:
        """Delete the keys. After a failed batch, only count the rest, which could each time out."""
        try:
            for chunk in batched(results, BATCH_KEYS):
                self.matched += len(chunk)
                if self.error is None:
                    self._delete(chunk, progress)
            self.is_scan_complete = True
        except StoreError as error:
            self.error = self.error or error

    def _delete(self, results: Sequence[GetResult], progress: Progress) -> None:
        contexts = {
            result.key: context_for_delete(result) if self._has_contexts else None
            for result in results
        }
        self.unknown += len(contexts)  # An interrupt leaves their outcome unknown.
        errors = delete_keys(self._client, contexts, self._options, self._backpressure)
        for key in contexts:
            error = errors.get(key)
            self.unknown -= not isinstance(error, IndeterminateError)
            self.error = self.error or error
            if error is None:
                self.deleted += 1
                progress.advance()

    def summary(self) -> str:
        """Describe what an unfinished deletion has left."""
        parts = [f"deleted {pluralize(self.deleted, 'key')}"]
        if remaining := self.matched - self.deleted - self.unknown:
            parts.append(pluralize(remaining, "key remains", "keys remain"))
        if self.unknown:
            parts.append(f"the outcome is unknown for {pluralize(self.unknown, 'key')}")
        if not self.is_scan_complete:
            parts.append("any keys that the scan did not reach remain")
        return "; ".join(parts)


def delete_prefix(
    run: Invocation, client: KeyValueClient, prefix: bytes, options: WriteOptions
) -> None:
    """Delete the keys with a prefix, and print their number.

    A failure raises `IndeterminateError`, unless it is certain that no key was deleted.
    """
    has_contexts = Capability.SIBLINGS in run.engine.capabilities
    backpressure = backpressure_for(run, client, options["w"])
    deletion = PrefixDeletion(client, options, backpressure, has_contexts=has_contexts)
    scan = command_arguments("scan", [fsdecode(prefix)], ["--keys-only"])
    hint = Advice("run {} to list the remaining keys, or repeat this command to delete them", scan)
    try:
        with Progress("deleted", enabled=not run.out.quiet, unit="key") as progress:
            pages = pages_of(client.scan(prefix, keys_only=True, via=options["via"]))
            deletion.run(chain.from_iterable(pages), progress)
    except KeyboardInterrupt:
        run.out.warn(f"interrupted: {deletion.summary()}", hint=hint)
        raise
    error = deletion.error
    if error is None and not deletion.matched:
        run.reject_pattern("del", prefix, "--prefix")
    if run.out.is_json:
        counts = deletion.matched, deletion.deleted, deletion.unknown
        run.out.json_line(DeletePrefixDocument(*counts, deletion.is_scan_complete))
    elif run.out.format is not OutputFormat.TABLE:
        if not run.out.is_silent:
            run.out.line(str(deletion.deleted))
    elif error is None:
        run.out.note(deletion.summary())
    if error is not None:
        if deletion.deleted or deletion.unknown:
            raise IndeterminateError(
                f"{deletion.summary()} (first error: {error.message})", hint=hint
            ) from error
        run.out.warn(deletion.summary())
        raise error


def preview_prefix(
    run: Invocation, client: KeyValueClient, prefix: bytes, options: WriteOptions
) -> None:
    """List the keys that `delete_prefix` would delete, and fail if they lack a write quorum."""
    run.out.ignore_broken_pipe = False
    probe = _write_quorum_probe(run, client, options)
    results = client.scan(prefix, keys_only=True, via=options["via"])
    matched = 0
    while keys := [result.key for result in islice(results, BATCH_KEYS if probe else 1)]:
        if probe:
            deque(read_in_order(client, keys, probe), maxlen=0)
        matched += len(keys)
        if not run.out.is_json:
            for key in keys:
                run.out.line(escape_line(key))
    if not matched:
        run.reject_pattern("del", prefix, "--prefix")
    if run.out.is_json:
        run.out.json_line(DeletePrefixDocument(matched, 0, 0, scan_complete=True))
    else:
        run.out.note(f"dry run: would delete {pluralize(matched, 'key')}")


def _write_quorum_probe(
    run: Invocation, client: KeyValueClient, options: WriteOptions
) -> GetOptions | None:
    """Return the options of a read that needs as many replicas as a delete does.

    Return None if the scan needs them already, or with --level, which no read can reproduce.
    """
    w, mode = options["w"], options["mode"]
    is_builtin = isinstance(client, Client)
    if is_builtin and w is None and not (config := run.engine.config).replicas:
        w = config.quorum.w if config.quorum.w > config.quorum.r else None
    if run.raw_values("level") or not (w or mode):
        return None
    probe: GetOptions = {"r": w, "mode": mode, "via": options["via"]}
    return probe | {"repair": "none", "allow_stale": False} if is_builtin else probe
