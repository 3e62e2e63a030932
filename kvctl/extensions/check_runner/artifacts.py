"""The files of a run, in a self-contained directory that can be moved or shared.

The directory contains:

    plan.json       the settings and seed; `kvctl check --replay DIR` repeats the run
    history.jsonl   every operation and fault; `kvctl check --analyse DIR` checks it again
    history.edn     the history for Jepsen's tools, if requested
    independent/    the history of each key, in KEY/history.edn
    verdict.json    the output of `-o json`
    report.html     the verdict with plots, if `kvctl[report]` is installed
"""

from collections.abc import Iterable, Sequence
from importlib.util import find_spec
from pathlib import Path
from shlex import quote
from urllib.parse import quote as quote_path

import msgspec

from kvctl.errors import OutputError
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.jepsen import lines_to_edn, split_by_key
from kvctl.extensions.check.verdict import Verdict
from kvctl.extensions.check_runner.options import Plan
from kvctl.schemas.history import HistoryLine
from kvctl.text.sizes import format_size
from kvctl.text.store_url import without_password
from kvctl_node.errors import ConfigError

DOCUMENT_BYTES_MAX = 64 * 1024 * 1024
"""The size limit of `plan.json` and `verdict.json`."""
NAME_BYTES_MAX = 200
"""The maximum length of a directory name that is derived from a key."""


class _SavedGuarantee(msgspec.Struct):
    name: str
    promised: bool


class _SavedVerdict(msgspec.Struct):
    """The fields of `verdict.json` that are read back."""

    guarantees: list[_SavedGuarantee]
    unchecked: tuple[str, ...] = ()


class RunDirectory:
    """The directory that holds the files of one run.

    Methods raise `OutputError` if a file cannot be written, and `ConfigError` if one is invalid.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.history_path = path / "history.jsonl"
        self.report_path = path / "report.html"
        self._plan_path = path / "plan.json"

    def create(self, plan: Plan | None) -> None:
        """Create the directory, and save `plan` if it is given.

        Raise `ConfigError` if the directory already contains a history.
        """
        if self.history_path.exists():
            raise ConfigError(
                f"{self.path} already contains the history of another run",
                hint="choose another directory with --out",
            )
        _make_folder(self.path)
        if plan is not None:
            redacted = msgspec.structs.replace(plan, target=without_password(plan.target))
            _write(self._plan_path, msgspec.json.format(msgspec.json.encode(redacted)))

    def read_plan(self) -> Plan:
        """Return the saved plan. Raise `ConfigError` if the file is missing or corrupt."""
        hint = ""
        if self.history_path.exists():
            path = quote(str(self.history_path))
            hint = f"name the workload and pass `--import {path}` instead, which needs no plan"
        try:
            return msgspec.json.decode(_read_document(self._plan_path, hint), type=Plan)
        except OSError as error:
            message = f"cannot read {self._plan_path}: {error.strerror}"
            raise ConfigError(message, hint=hint) from error
        except msgspec.DecodeError as error:
            message = f"{self._plan_path} is corrupt or was written by another version of kvctl"
            raise ConfigError(message, hint=hint) from error

    def write_history(self, history: History) -> None:
        """Write `history.jsonl`. This is needed only if no recorder wrote it during the run."""
        _write(self.history_path, history.to_json_lines())

    def read_required_guarantees(self) -> list[str]:
        """Return the guarantees that the saved verdict required, or [] if there is no verdict."""
        hint = "list the required guarantees with --demand"
        try:
            content = _read_document(self.path / "verdict.json", hint)
            document = msgspec.json.decode(content, type=_SavedVerdict)
        except FileNotFoundError:
            return []
        except (OSError, msgspec.DecodeError) as error:
            raise ConfigError(
                f"cannot read the verdict in {self.path}: {error}", hint=hint
            ) from error
        checked = [guarantee.name for guarantee in document.guarantees if guarantee.promised]
        return [*checked, *document.unchecked]

    def write_verdict(
        self, history: History, verdict: Verdict, *, title: str, commands: Sequence[str]
    ) -> bool:
        """Write the verdict and the HTML report. Return False if `kvctl[report]` is missing."""
        document = msgspec.json.format(msgspec.json.encode(verdict.to_json()))
        _write(self.path / "verdict.json", document)
        if not all(find_spec(name) for name in ("jinja2", "matplotlib")):
            return False
        from kvctl.extensions.check_runner.report.html import render_report  # noqa: PLC0415 - may not be installed

        page = render_report(history, verdict, title=title, commands=commands)
        _write(self.report_path, page.encode())
        return True

    def write_edn(self, history: History) -> None:
        """Write the full history for Elle, and one per key for Jepsen's single-key checkers."""
        self._write_edn_file(self.path, history.lines)
        for number, (key, lines) in enumerate(split_by_key(history.lines).items()):
            name = quote_path(key, safe="").replace("..", "%2E%2E")
            folder_name = name if 0 < len(name) <= NAME_BYTES_MAX else f"key{number}"
            self._write_edn_file(self.path / "independent" / folder_name, lines)

    def _write_edn_file(self, folder: Path, lines: Iterable[HistoryLine]) -> None:
        text = "".join(f"{line}\n" for line in lines_to_edn(lines))
        _make_folder(folder)
        _write(folder / "history.edn", text.encode())


def _make_folder(path: Path) -> None:
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise OutputError(f"cannot create {path}: {error.strerror}") from error


def _read_document(path: Path, hint: str) -> bytes:
    """Return a file's content. Raise `OSError`, or `ConfigError` with `hint` if it is too large."""
    with path.open("rb") as file:
        content = file.read(DOCUMENT_BYTES_MAX + 1)
    if len(content) > DOCUMENT_BYTES_MAX:
        raise ConfigError(f"{path} is larger than {format_size(DOCUMENT_BYTES_MAX)}", hint=hint)
    return content


def _write(path: Path, content: bytes) -> None:
    try:
        path.write_bytes(content)
    except OSError as error:
        raise OutputError(f"cannot write {path}: {error.strerror}") from error
