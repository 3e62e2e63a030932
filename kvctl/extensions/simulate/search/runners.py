"""Integration with pytest and unittest: a test's parameters, setup, subtests and output."""

import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, wraps
from typing import Any, TextIO
from unittest import TestCase

from kvctl.extensions.simulate.notes import OUTPUT_HEADING, REDIS_TEST_ATTRIBUTE, simulates_redis
from kvctl.extensions.simulate.redis.setup_writes import as_current_setup, recorded_writes
from kvctl.extensions.simulate.runs.run import Actor
from kvctl.extensions.simulate.runtime.patches import Function, wrap
from kvctl.extensions.simulate.search.parameters import signature_of
from kvctl.extensions.simulate.search.simulation import Simulation
from kvctl_node.errors import InvalidRequestError

__tracebackhide__ = True

_NOT_FAILURES = ("Skipped", "SkipTest", "XFailed", "Exit", "KeyboardInterrupt", "BdbQuit")
_SUBTEST_METHODS = (
    ("unittest", "TestCase", "subTest"),
    ("_pytest.subtests", "Subtests", "test"),
    ("pytest_subtests", "SubTests", "test"),
)


def is_failure(error: BaseException) -> bool:
    """Return False for the exceptions with which a test runner or a debugger ends a test."""
    return type(error).__name__ not in _NOT_FAILURES


def wrap_test(
    test: Callable[..., object],
    search: Callable[[Callable[[Simulation], object], str], None],
    *,
    has_redis: bool,
) -> Callable[..., None]:
    """Return `test` without its `sim` parameter, so that pytest supplies only the others."""
    if not callable(test):
        raise InvalidRequestError("`simulate` takes keyword arguments, such as `nodes=3`")
    if isinstance(test, type):
        raise InvalidRequestError(
            f"`simulate` cannot decorate the class {test.__name__}; decorate each test method"
        )
    signature = signature_of(test)
    names = [name for name in signature.parameters if name not in ("self", "cls")]
    if not names:
        raise InvalidRequestError("a simulated test needs a parameter `sim`")
    name = "sim" if "sim" in names else names[0]
    others = [parameter for parameter in signature.parameters.values() if parameter.name != name]
    outer = signature.replace(parameters=others)

    @wraps(test)
    def wrapper(*arguments: Any, **options: Any) -> None:
        # `mock.patch` below this decorator supplies the missing arguments in each run.
        bind = outer.bind_partial if hasattr(test, "__wrapped__") else outer.bind
        given = bind(*arguments, **options).arguments

        def call(sim: Simulation) -> object:
            bound = signature.bind_partial()
            bound.arguments.update({**given, name: sim})
            return test(*bound.args, **bound.kwargs)

        search(call, getattr(test, "__qualname__", repr(test)))

    wrapper.__signature__ = outer  # type: ignore[attr-defined]
    if has_redis:
        setattr(wrapper, REDIS_TEST_ATTRIBUTE, True)
        if "self" in signature.parameters:
            _observe_unittest_setup()
    return wrapper


@cache
def _observe_unittest_setup() -> None:
    """Record what `setUp` writes before each test that simulates Redis, under any runner.

    The patch is permanent, because unittest has no hook, and calls `setUp` before the decorated
    method gets control. The pytest plugin observes fixtures.
    """
    run = TestCase.run

    @wraps(run)
    def run_observed(case: TestCase, /, *arguments: Any, **options: Any) -> Any:
        if not simulates_redis(getattr(case, case._testMethodName, None)):
            return run(case, *arguments, **options)
        with recorded_writes() as writes, as_current_setup(writes):
            return run(case, *arguments, **options)

    TestCase.run = run_observed  # type: ignore[assignment]


@contextmanager
def _subtest(
    original: Function, actor: Actor, owner: object, /, *message: object, **parameters: object
) -> Iterator[None]:
    try:
        yield
    except BaseException as error:
        if is_failure(error):
            labels = *map(str, message), *(f"{key}={value!r}" for key, value in parameters.items())
            error.add_note(f"In subtest ({', '.join(labels)})")
            raise
        with original(owner, *message, **parameters):
            raise


@contextmanager
def failing_subtests() -> Iterator[None]:
    """Make a failed subtest fail its run. The runner would catch the exception and continue."""
    with ExitStack() as stack:
        for module, class_name, method in _SUBTEST_METHODS:
            if owner := getattr(sys.modules.get(module), class_name, None):
                stack.enter_context(wrap(owner, method, _subtest))
        yield


@contextmanager
def output_marker() -> Iterator[Callable[[str], None]]:
    """Yield a function that writes a heading wherever the test has printed or logged."""
    positions = [(stream, _position(stream)) for stream in (sys.stdout, sys.stderr)]
    has_logged = False

    def on_log(log: Function, actor: Actor, *arguments: object) -> None:
        nonlocal has_logged
        if not actor.task.crashed:  # A worker would log the exception that unwinds it.
            has_logged = True
            log(*arguments)

    def mark(number: str) -> None:
        heading = f"{OUTPUT_HEADING} ({number}) ====="
        for stream, position in positions:
            if _position(stream) != position or (position is None and stream is sys.stdout):
                print(f"\n{heading}", file=stream, flush=True)
        if has_logged:
            logging.getLogger("kvctl.simulate").warning(heading)

    with wrap(logging.Logger, "callHandlers", on_log):
        yield mark


def _position(stream: TextIO) -> int | None:
    try:
        return stream.tell()
    except AttributeError, OSError, ValueError:
        return None  # The stream is a terminal or a pipe.
