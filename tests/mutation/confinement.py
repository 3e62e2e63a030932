"""A guard that keeps mutants from changing the files and processes of the machine.

A mutant can turn any path or process ID into another. The guard is an audit hook, so it covers
Python's standard library, but not the system calls of a C extension. It also refuses to start a
process, which neither the mutant nor the guards would reach.
"""

import multiprocessing.process
import os
import sys
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest

_STARTS_PROCESS = frozenset(
    ("os.exec", "os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen")
)
_CHANGED_PATHS = {
    "os.chmod": [(0, 2)],
    "os.chown": [(0, 3)],
    "os.link": [(0, 2), (1, 3)],
    "os.mkdir": [(0, 2)],
    "os.remove": [(0, 1)],
    "os.rename": [(0, 2), (1, 3)],
    "os.rmdir": [(0, 1)],
    "os.symlink": [(1, 2)],
    "os.truncate": [(0, None)],
    "os.utime": [(0, 3)],
    "shutil.rmtree": [(0, 1)],
}
"""The positions of each changed path and of its `dir_fd` in the arguments of an audit event."""
_FOLLOWS_LINKS = frozenset(("os.chmod", "os.chown", "os.truncate", "os.utime"))
_EVENTS = {*_STARTS_PROCESS, *_CHANGED_PATHS, "open", "os.kill", "os.killpg", "sqlite3.connect"}
_WRITE_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC


class Refused(pytest.fail.Exception):
    """The guard refused an operation. No `except Exception` can hide this from the test."""


def _refuse_process(*_: object) -> None:
    raise Refused("starts a process")


def confine(root: Path) -> None:
    """Refuse to start or signal another process, and to change a file outside `root`."""
    root = root.resolve()

    def check_path(path: Any, dir_fd: int | None = None, *, follows_link: bool = True) -> None:
        if isinstance(path, int) or path == os.devnull:
            return
        base = Path.cwd() if dir_fd is None or dir_fd < 0 else Path(f"/dev/fd/{dir_fd}")
        target = base / os.fsdecode(path)
        resolve = os.path.realpath if follows_link else os.path.normpath
        if not Path(resolve(target.parent.resolve() / target.name)).is_relative_to(root):
            raise Refused(f"changes {os.fsdecode(path)}")

    def audit(event: str, args: tuple[Any, ...]) -> None:
        if event not in _EVENTS:
            return
        if event in _STARTS_PROCESS:
            _refuse_process()
        elif event in ("os.kill", "os.killpg"):
            if args[0] != os.getpid() and args[1] != 0:
                raise Refused("signals another process")
        elif event == "open":
            if args[2] & _WRITE_FLAGS:
                check_path(args[0])
        elif event == "sqlite3.connect":
            check_path(unquote(os.fsdecode(args[0]).removeprefix("file:")))
        elif event != "os.mkdir" or not Path(os.fsdecode(args[0])).is_dir():
            for path, dir_fd in _CHANGED_PATHS[event]:
                check_path(
                    args[path], dir_fd and args[dir_fd], follows_link=event in _FOLLOWS_LINKS
                )

    multiprocessing.process.BaseProcess.start = _refuse_process  # `spawn` raises no audit event.
    sys.dont_write_bytecode = True
    sys.addaudithook(audit)
