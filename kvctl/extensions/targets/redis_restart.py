"""Recovery of the directory in which a Redis server was started.

Redis changes its working directory to its `dir` setting, so a command line with a relative path,
such as `redis-server redis.conf` or `redis-server --dir data`, may not work a second time from
there. The operating system does not remember the original directory. This module tries the likely
ones, and accepts one only if the relative paths lead to the files that the server is using.
"""

import os
import re
from collections.abc import Callable, Iterable
from glob import glob
from itertools import pairwise
from pathlib import Path

import psutil

from kvctl.paths.process_info import process_arguments, process_environment
from kvctl_node.errors import InvalidRequestError

_SERVER_PROGRAMS = ("redis", "valkey", "keydb")
_PATH_SETTING = re.compile(
    r"""^[ \t]*(dir|include)[ \t]+["']?(.+?)["']?[ \t]*$""", re.IGNORECASE | re.MULTILINE
)
_PATH_OPTIONS = ("--dir", "--include")
_STDIN = "-"


def find_start_directory(process: psutil.Process, query_config_file: Callable[[], Path]) -> Path:
    """Return a directory in which the server's command line finds its configuration and its data.

    `query_config_file` returns the absolute path of the file that the server has loaded. Raise
    `InvalidRequestError` if there is no such directory.
    """
    data_directory = Path(process.cwd())
    if not Path(process.exe()).name.startswith(_SERVER_PROGRAMS):
        return data_directory  # Another program that speaks the protocol.
    arguments = process_arguments(process)[1:]
    if arguments and _STDIN in (arguments[0], arguments[-1]):
        raise _cannot_restart("Redis read its configuration from standard input")
    environment = process_environment(process) or {}
    candidates = [data_directory, Path(environment.get("PWD", "/")), *data_directory.parents]
    settings = [
        (option.removeprefix("--"), value)
        for option, value in pairwise(arguments)
        if option in _PATH_OPTIONS
    ]
    if arguments and not arguments[0].startswith("-"):
        given = Path(arguments[0])
        config_file = given if given.is_absolute() else query_config_file()
        if not config_file.exists():
            raise _cannot_restart(f"{config_file} does not exist")
        settings.insert(0, ("include", str(config_file)))
        candidates += config_file.parents
        candidates = [start for start in candidates if _is_same_file(start / given, config_file)]
    for start in candidates:
        try:
            if _is_same_file(_apply_settings(start, settings), data_directory):
                return start
        except OSError:
            continue  # Redis would fail to start here.
    raise _cannot_restart(
        f"the command line of Redis does not lead to its data in {data_directory}"
    )


def _apply_settings(directory: Path, settings: Iterable[tuple[str, str]]) -> Path:
    """Follow the `dir` and `include` settings as Redis does, and return the final directory.

    Raise `OSError` if one of the paths does not exist.
    """
    for name, value in settings:
        if name.lower() == "dir":
            directory = (directory / value).resolve(strict=True)
            continue
        has_wildcard = any(character in value for character in "*?[")
        files = sorted(glob(value, root_dir=directory)) if has_wildcard else [value]  # noqa: PTH207
        for path in [directory / file for file in files]:
            text = path.read_text(errors="surrogateescape")
            directory = _apply_settings(directory, _PATH_SETTING.findall(text))
    return directory


def _is_same_file(first: Path, second: Path) -> bool:
    return os.path.realpath(first) == os.path.realpath(second)


def _cannot_restart(reason: str) -> InvalidRequestError:
    return InvalidRequestError(
        f"{reason}, so kvctl could not restart the server after a fault",
        hint="start Redis with a configuration file, and use absolute paths for that file and in "
        "it; or use --faults none",
    )
