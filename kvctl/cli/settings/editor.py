"""Editing a cluster's settings in the user's editor."""

import os
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from kvctl.cli.settings.dialects import ServerDialect
from kvctl.errors import ExitCode, KvctlError
from kvctl_node.advice import Advice
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.errors import StoreError


class EditorError(KvctlError):
    """The editor could not be run, exited with an error, or saved an unreadable file."""


def edit_settings(dialect: ServerDialect) -> ExitCode:
    """Open the settings in the editor, and apply those that the user changed."""
    values = {
        name: dialect.format_value(value) for name, value in dialect.engine.settings().items()
    }
    offered = dialect.editable(values)
    values |= offered
    folder = Path(tempfile.mkdtemp(prefix="kvctl-"))
    path = folder / "settings.conf"
    lines = "".join(f"{name} = {text}\n" for name, text in offered.items())
    original = (dialect.edit_header + lines).encode()
    path.write_bytes(original)
    try:
        edited = dialect.parse_edited(_run_editor(path), values)
        changed = {
            name: value
            for name, value in edited.items()
            if values.get(name, "").partition("#")[0].strip() != value  # `#` starts a comment
        }
        code = dialect.apply(changed) if changed else ExitCode.DONE
    except StoreError as error:
        if not path.exists() or path.read_bytes() == original:
            shutil.rmtree(folder)
            raise
        saved = f"your edits are saved in {path}"
        error.advice = (
            Advice.join(error.advice, f"({saved})", separator=" ") if error.hint else saved
        )
        raise
    shutil.rmtree(folder)
    if not changed:
        dialect.run.out.note("no settings were changed")
    return code


def _run_editor(path: Path) -> list[str]:
    """Open the file in the user's editor, and return its lines without comments or blanks.

    Handles the encodings and line endings that editors commonly write. Raises `EditorError`.
    """
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    try:
        code = subprocess.run([*shlex.split(editor), str(path)], check=False).returncode
    except OSError as error:
        raise EditorError(
            f"cannot run editor {editor!r}: {error.strerror}",
            hint="set VISUAL or EDITOR to an installed editor",
        ) from error
    except ValueError as error:
        raise EditorError(
            f"invalid editor command {editor!r}: {str(error).lower()}",
            hint="correct the quoting in VISUAL or EDITOR",
        ) from error
    if code:
        raise EditorError(f"editor {editor!r} exited with code {code}; no settings were changed")
    data = path.read_bytes()
    try:
        text = normalize_text(data).decode()
    except DECODE_ERRORS as error:
        raise EditorError(
            f"cannot read the edited settings: {describe_decode_error(error, data)}"
        ) from error
    settings = (line.partition("#")[0].strip() for line in text.splitlines())
    return [setting for setting in settings if setting]
