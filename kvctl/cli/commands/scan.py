"""`kvctl scan`: list all keys, or those with a given prefix."""

from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, Limit, Prefix, ReadQuorum, Via
from kvctl.cli.registration import command, validates
from kvctl.cli.render.partial_scans import Partial, reporting_gaps
from kvctl.cli.render.siblings import format_content
from kvctl.client.results import GetResult, plain_value
from kvctl.client.scans import pages_of
from kvctl.engine.base import Engine
from kvctl.errors import ConflictError, ExitCode
from kvctl.schemas.data import CountDocument
from kvctl.terminal.output import Output, escape_line
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

_CONFLICT_WARNINGS_MAX = 10
"""The maximum number of conflicting keys to warn about individually. The rest are only counted."""


@command("scan", needs=Engine)
def scan(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    keys_only: Annotated[bool, "Print keys without their values."] = False,
    null: Annotated[
        bool, "-0", "--null", "Print only keys, unescaped and terminated by NUL, for `xargs -0`."
    ] = False,
    sort: Annotated[bool, "List keys in byte order, after reading all of them."] = False,
    count: Annotated[bool, "Print only the number of keys."] = False,
    limit: Limit = None,
    partial: Partial = False,
    r: ReadQuorum = None,
    via: Via = None,
    at: DcOptions,
) -> ExitCode:
    """List keys and values, optionally by prefix.

    Keys are streamed in token order, so memory use stays bounded. --sort first collects the
    listing, in a temporary file if it is large. With --limit, it prints the first N sorted keys.

    Deleted keys are omitted. Keys that have siblings (conflicting versions) are listed without a
    value, and make the exit code 6 unless you ask only for keys or their number. A set is shown as
    {a, b}. Use -o jsonl to get each key's type and revision, and a set's exact elements.

    Backslashes, control characters and invalid UTF-8 are escaped, even in a pipe, so use -0 to pass
    keys to another command. A key that contains NUL is then skipped, and the exit code is 1.

    Examples:
      kvctl scan user:                   one key<TAB>value line per key
      kvctl scan user: --sort --limit 10
      kvctl scan --count
      kvctl scan tmp: -0 | xargs -0 -r kvctl get --with-key --
      kvctl scan --partial               list what is reachable during an outage
      kvctl scan user: -o jsonl | jq -r .key
    """
    keys_only, sort = keys_only or null or count, sort and not count
    found = 0
    listing = _Listing(run.out, keys_only=keys_only)
    show = listing.show_raw_key if null else listing.show
    with run.connect(at, r=r) as client, reporting_gaps(run, partial=partial) as gaps:
        results = client.scan(
            prefix, keys_only=keys_only, limit=None if sort else limit, r=r, via=via, gaps=gaps
        )
        pages = pages_of(results)
        if sort:
            from kvctl.transfer.key_sort import sorted_pages  # noqa: PLC0415 - keeps startup fast

            pages = sorted_pages(pages, limit)
        for page in pages:
            found += len(page)
            if not count:
                with run.out.batched():
                    for result in page:
                        show(result)
    if not found:
        run.reject_pattern("scan", prefix)
    if count:
        _print_count(run.out, found)
        return ExitCode.DONE
    run.out.end_items()
    run.out.note_truncated()
    if not found:
        prefix_text = prefix.decode(errors="replace")
        message = "no reachable keys found" if gaps else "no keys found"
        run.out.note_if_table(f"{message} with prefix '{prefix_text}'" if prefix else message)
    if listing.conflicts:
        keys = pluralize(listing.conflicts, "key has", "keys have")
        operands = [prefix.decode(errors="surrogateescape")] if prefix else []
        raise ConflictError(
            f"{keys} conflicting versions{'' if gaps else '; the scan is otherwise complete'}",
            hint=Advice("run {} to list the versions", run.suggest("conflicts", *operands)),
        )
    return ExitCode.NO if listing.skipped else ExitCode.DONE


@validates(scan)
def _validate(run: Invocation, null: bool, count: bool) -> None:
    if null and (count or run.out.is_json):
        other = "--count" if count else f"-o {run.out.format}"
        raise InvalidRequestError(f"-0 and {other} cannot be used together")


def _print_count(out: Output, count: int) -> None:
    document = CountDocument(count=count)
    out.record(lambda: document)
    if out.is_json:
        out.json_line(document)
    else:
        out.line(str(count))


class _Listing:
    """The output of a scan, which counts the keys that it cannot show properly."""

    def __init__(self, out: Output, *, keys_only: bool) -> None:
        self._out = out
        self._keys_only = keys_only
        self._is_json = out.is_json
        self.conflicts = 0
        self.skipped = 0

    def show(self, result: GetResult) -> None:
        """Print one key in the selected format. HOT PATH."""
        out = self._out
        if self._keys_only:
            if self._is_json:
                out.json_line({"key": result.text})
            else:
                out.record(lambda: {"key": result.text})
                out.line(escape_line(result.key))
        elif self._is_json:
            document = result.to_json()
            if len(document["siblings"]) > 1:
                self.conflicts += 1
            out.json_line(document)
        else:
            out.record(result.to_json)
            if (value := plain_value(result)) is not None:
                out.line(f"{escape_line(result.key)}\t{out.format_value(value)}")
            else:
                self._show_versions(result)

    def _show_versions(self, result: GetResult) -> None:
        out, siblings = self._out, result.siblings
        value = f"\t{format_content(out, siblings[0])}" if len(siblings) == 1 else ""
        out.line(escape_line(result.key) + value)
        if len(siblings) > 1:
            self.conflicts += 1
            if self.conflicts <= _CONFLICT_WARNINGS_MAX:
                out.warn(f"key '{result.text}' has {len(siblings)} conflicting versions")

    def show_raw_key(self, result: GetResult) -> None:
        """Print a key for `xargs -0`, unless it would be split into other keys."""
        out, key = self._out, result.key
        if b"\0" in key:
            self.skipped += 1
            out.warn(f"skipped key '{escape_line(key)}', which contains NUL")
        elif out.is_terminal:
            out.line(escape_line(key))
        else:
            out.write(key + b"\0")
