"""The line of the application to which a request, a wait or an error is attributed."""

from __future__ import annotations

import asyncio
import re
import sys
import traceback
from collections.abc import Iterable
from functools import cache
from itertools import takewhile
from types import FrameType

Line = tuple[str, int]
"""A path and a line number."""
NO_LINE: Line = ("", 0)
_LIBRARIES = sys.stdlib_module_names - {"test"} | {"kvctl", "kvctl_node", "_pytest", "pluggy"}
_REDIS_CLIENTS = ("redis", "valkey")
_OMITTED_PATH = re.compile(
    r"(?:.*/(?:site|dist)-packages/|.*/(?=[^/]+/__init__\.py$)|.*/(?!__init__))"
)
"""The part of a path that a timeline omits. A library's file keeps its package."""
_RUN_CALLBACK = asyncio.Handle._run.__code__


def is_application(module: str) -> bool:
    """Return whether a module is outside kvctl, pytest and the standard library."""
    return module.partition(".")[0] not in _LIBRARIES


def is_redis_client(module: str) -> bool:
    """Return whether a module is part of redis-py or valkey-py."""
    return module.partition(".")[0] in _REDIS_CLIENTS


@cache
def is_attributable(module: str) -> bool:
    """Return whether a module is part of the application, and is not a Redis client."""
    return is_application(module) and not is_redis_client(module)


def is_user_code(frame: FrameType) -> bool:
    """Return whether a frame is in the user's own code, and not in a dependency."""
    path = frame.f_code.co_filename
    is_installed = "site-packages" in path or "dist-packages" in path
    return not is_installed and is_application(frame.f_globals.get("__name__", ""))


def find_line(frames: Iterable[tuple[FrameType, int]], default: Line = NO_LINE) -> Line:
    """Return the first line in the user's own code.

    If there is none, return `default` if it is given, and otherwise the first line in a dependency.
    """
    for frame, line in frames:
        if is_attributable(frame.f_globals.get("__name__", "")):
            if is_user_code(frame):
                return frame.f_code.co_filename, line
            if default == NO_LINE:
                default = frame.f_code.co_filename, line
    return default


def find_caller() -> Line:
    """Return the path and line that the application is executing."""
    frames = traceback.walk_stack(sys._getframe())
    if (loop := asyncio._get_running_loop()) is not None:
        # Search only the current task's frames. A task such as `gather(client.get(key))` runs none
        # of the user's code, so fall back to the line that created the task.
        in_task = takewhile(lambda entry: entry[0].f_code is not _RUN_CALLBACK, frames)
        return find_line(in_task, getattr(asyncio.current_task(loop), "created_at", NO_LINE))
    return find_line(frames)


@cache
def format_line(path: str, line: int) -> str:
    """Format a line as a timeline shows it."""
    return f"{_OMITTED_PATH.sub('', path, count=1)}:{line}" if path else ""


def locate(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Return the result of `find_line` as a timeline shows it."""
    return format_line(*find_line(frames))


def locate_caller() -> str:
    """Return the result of `find_caller` as a timeline shows it."""
    return format_line(*find_caller())


def locate_error(error: BaseException) -> str:
    """Return the application's line at which `error` was raised."""
    return locate(reversed(list(traceback.walk_tb(error.__traceback__))))
