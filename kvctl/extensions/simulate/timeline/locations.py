"""The line of the application to which a request, a wait or an error is attributed."""

import asyncio
import inspect
import re
import sys
import traceback
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import takewhile
from types import CodeType, FrameType

Line = tuple[str, int]
"""A path and a line number."""
NO_LINE: Line = ("", 0)
_LIBRARIES = sys.stdlib_module_names - {"test"} | {"kvctl", "kvctl_node", "_pytest", "pluggy"}
REDIS_CLIENTS = ("redis", "valkey")
_OMITTED_PATH = re.compile(
    r"(?:.*/(?:site|dist)-packages/|.*/(?=[^/]+/__init__\.py$)|.*/(?!__init__))"
)
"""The part of a path that a timeline omits. A library's file keeps its package."""
_RETRY_NAME = re.compile(r"retry|retries|backoff|tenacity", re.IGNORECASE)
_RUN_CALLBACK = asyncio.Handle._run.__code__


def is_application(module: str) -> bool:
    """Return whether a module is outside kvctl, pytest and the standard library."""
    return module.partition(".")[0] not in _LIBRARIES


def is_redis_client(module: str) -> bool:
    """Return whether a module is part of redis-py or valkey-py."""
    return module.partition(".")[0] in REDIS_CLIENTS


@cache
def is_attributable(module: str) -> bool:
    """Return whether a module is part of the application, and is not a Redis client."""
    return is_application(module) and not is_redis_client(module)


def is_user_code(frame: FrameType) -> bool:
    """Return whether a frame is in the user's own code, and not in a dependency."""
    return not _is_installed(frame.f_code) and is_application(frame.f_globals.get("__name__", ""))


def _is_installed(code: CodeType) -> bool:
    return "site-packages" in code.co_filename or "dist-packages" in code.co_filename


@cache
def _is_wrapper(code: CodeType, module: str) -> bool:
    """Return whether a function seems only to retry or forward the calls of other functions.

    The user's own code needs stronger evidence, because its lines are usually the interesting ones.
    """
    has_retry_name = bool(_RETRY_NAME.search(f"{module} {code.co_qualname}"))
    has_args = bool(code.co_flags & inspect.CO_VARARGS)
    if _is_installed(code):
        return has_retry_name or (has_args and bool(code.co_flags & inspect.CO_VARKEYWORDS))
    return has_retry_name and has_args


def _without_wrappers(frames: Iterable[tuple[FrameType, int]]) -> Iterator[tuple[FrameType, int]]:
    for frame, line in frames:
        module = frame.f_globals.get("__name__", "")
        if is_attributable(module) and not _is_wrapper(frame.f_code, module):
            yield frame, line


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


def find_caller(*, skips_wrappers: bool = False) -> Line:
    """Return the path and line that the application is executing."""
    frames: Iterable[tuple[FrameType, int]] = traceback.walk_stack(sys._getframe())
    default = NO_LINE
    if (loop := asyncio._get_running_loop()) is not None:
        # Search only the current task's frames. A task such as `gather(client.get(key))` runs none
        # of the user's code, so fall back to the line that created the task.
        frames = takewhile(lambda entry: entry[0].f_code is not _RUN_CALLBACK, frames)
        default = getattr(asyncio.current_task(loop), "created_at", NO_LINE)
    return find_line(_without_wrappers(frames) if skips_wrappers else frames, default)


@cache
def format_line(path: str, line: int) -> str:
    """Format a line as a timeline shows it."""
    return f"{_OMITTED_PATH.sub('', path, count=1)}:{line}" if path else ""


def locate(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Return the result of `find_line` as a timeline shows it."""
    return format_line(*find_line(frames))


def locate_caller(*, skips_wrappers: bool = False) -> str:
    """Return the result of `find_caller` as a timeline shows it."""
    return format_line(*find_caller(skips_wrappers=skips_wrappers))


def locate_error(error: BaseException, *, skips_wrappers: bool = False) -> str:
    """Return the application's line at which `error` was raised."""
    frames = reversed(list(traceback.walk_tb(error.__traceback__)))
    return locate(_without_wrappers(frames) if skips_wrappers else frames)
