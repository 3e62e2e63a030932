"""Permission errors on kvctl's own files: their remedy, and how to tell them from absence."""

import os
import shlex
from collections.abc import Sequence
from pathlib import Path


def is_missing(path: Path) -> bool:
    """Return True only if the path is known not to exist.

    If a parent directory cannot be entered, `Path.exists` returns False. This function leaves
    that error to the code that opens the path.
    """
    try:
        path.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def permission_hint(paths: Sequence[Path]) -> str:
    """Return a hint with a command that gives this user access to all of these paths."""
    target = Path(os.path.commonpath(paths))
    while not os.path.lexists(target):  # The file could not be created, or not even looked up.
        target = target.parent
    quoted = shlex.quote(str(target))
    culprit = paths[0] if os.path.lexists(paths[0]) else target
    if culprit.lstat().st_uid != os.geteuid():
        return f"run `sudo chown -R {os.geteuid()} {quoted}`"
    return f"run `chmod -R u+rwX {quoted}`" if target.is_dir() else f"run `chmod u+rw {quoted}`"


def hint_if_denied(error: BaseException | None, path: Path) -> str:
    """Return the `permission_hint` for a `PermissionError`, and "" for any other error."""
    return permission_hint([path.absolute()]) if isinstance(error, PermissionError) else ""
