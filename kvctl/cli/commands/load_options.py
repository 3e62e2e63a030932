"""The options of `load` that describe its input."""

from typing import Annotated, Literal

import msgspec

from kvctl.cli.parameters import Between, IfRepeated
from kvctl.transfer.formats.key_template import TEMPLATE_HINT, KeyTemplate, parse_key_template
from kvctl.transfer.formats.reader_types import ReadOptions
from kvctl_node.errors import InvalidRequestError


class InputOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Overrides for what `load` detects from the content."""

    format: Annotated[
        Literal["auto", "json", "csv", "tsv", "map", "etcd", "consul", "dump"],
        "Input format: `auto` to detect the format, `json` for JSON records, `csv` or `tsv` for "
        "delimited text, `map` for a single JSON object that maps keys to values, `etcd` or "
        "`consul` for a base64 JSON export from that store, or `dump` to copy the output of "
        "`kvctl dump` exactly, even with --key-template.",
    ] = "auto"
    key_name: Annotated[
        str | None,
        "--key",
        "FIELD",
        "Column (name or number) or JSON field (name or dotted path) that holds the key.",
        IfRepeated(TEMPLATE_HINT),
    ] = None
    key_template: Annotated[
        str | None,
        "TEMPLATE",
        "Template that builds the key from columns or fields, such as `order:{user}:{id}`.",
    ] = None
    value_name: Annotated[
        str | None,
        "--value",
        "FIELD",
        "Column (name or number) or JSON field (name or dotted path) that holds the value.",
    ] = None
    header: Annotated[bool, "Treat the first row of CSV or TSV input as a header."] = False
    no_header: Annotated[
        bool, "Treat the first row of CSV or TSV input as data, not as a header."
    ] = False
    delimiter: Annotated[
        str | None,
        "CHAR",
        "Column delimiter of CSV or TSV input: a single character, or `tab` (default: detected).",
    ] = None
    quoting: Annotated[
        Literal["csv", "none", "backslash", "cqlsh", "dsbulk"] | None,
        "Quoting of CSV or TSV input: `csv` for double quotes (the default), `none` for literal "
        "text, as from sqlite3 or awk, `backslash` for the escapes of PostgreSQL's COPY, MySQL "
        "and `kvctl scan`, or `cqlsh` or `dsbulk` for an export by that Cassandra tool.",
    ] = None
    skip_lines: Annotated[
        int | None, "Number of lines to skip at the start of CSV or TSV input.", Between(0)
    ] = None
    encoding: Annotated[
        str | None,
        "CHARSET",
        "Text encoding, such as windows-1252 (default: UTF-8, UTF-16 or UTF-32).",
    ] = None
    ignore_ttl: Annotated[
        bool,
        "Store a record permanently if it has an etcd lease or a field such as `ttl`, instead of "
        "rejecting it. `expires_ms` still applies.",
    ] = False
    allow_repeats: Annotated[
        bool,
        "Exit with code 0 even if --key or --key-template gives different records the same key.",
    ] = False

    def validated(self) -> ReadOptions:
        """Return the options for the readers. Raises `InvalidRequestError`."""
        if self.header and self.no_header:
            raise InvalidRequestError("--header and --no-header cannot be used together")
        delimiter = "\t" if self.delimiter in ("tab", r"\t") else self.delimiter
        if delimiter is not None and (len(delimiter) != 1 or delimiter in '"\r\n'):
            raise InvalidRequestError(
                f"invalid delimiter {delimiter!r}",
                hint="pass `tab`, or one character other than a quote or line break",
            )
        if delimiter == "\\" and self.quoting in ("backslash", "cqlsh", "dsbulk"):
            raise InvalidRequestError(
                f"the delimiter cannot be a backslash with --quoting {self.quoting}"
            )
        try:
            "a".encode(self.encoding or "utf-8")
        except (LookupError, UnicodeError) as error:
            raise InvalidRequestError(
                f"unknown encoding {self.encoding!r}",
                hint="use a name such as windows-1252, latin-1 or shift-jis",
            ) from error
        key, is_dump = self._key(), self.format == "dump"
        if is_dump and (self.value_name or (key and set(key.fields) != {"key"})):
            raise InvalidRequestError(
                "--format dump copies whole records, so it can use no field other than `key`",
                hint="omit --value, and use a template such as `--key-template 'copy:{key}'`",
            )
        return ReadOptions(
            format="auto" if is_dump else self.format,  # A dump can be JSON or CSV.
            is_dump=is_dump,
            key=key,
            value=self.value_name,
            header=self.header if self.header or self.no_header else None,
            delimiter=delimiter,
            skip_lines=self.skip_lines or 0,
            encoding=self.encoding,
            quoting=self.quoting,
            ignore_ttl=self.ignore_ttl,
        )

    def _key(self) -> KeyTemplate | None:
        if self.key_name and self.key_template:
            raise InvalidRequestError("--key and --key-template cannot be used together")
        if self.key_template:
            return parse_key_template(self.key_template)
        return KeyTemplate((self.key_name,)) if self.key_name else None
