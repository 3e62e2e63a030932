"""The collected tests, and the guarded processes in which they run."""

import inspect
import os
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import cache, partial
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from tests.mutation.confinement import confine
from tests.mutation.forking import run_forked
from tests.mutation.functions import digest
from tests.mutation.offline import go_offline

SKIPPED = "skipped"
_SOCKET_PARENT = "kvctl_node.runtime.transport.unix_sockets.PARENT_DIRECTORY"


def words(source: str) -> set[str]:
    """Return the identifiers in some code, and the words that they are made of."""
    return {*re.findall(r"\w+", source), *re.findall(r"[a-z]+", source)}


class Suite:
    """A pytest plugin that collects the tests once, and runs any of them on request."""

    def __init__(self, scratch: Path) -> None:
        self.items: dict[str, pytest.Item] = {}
        """The tests, by an ID that changes with their source."""
        self.files_by_word: dict[str, set[Path]] = defaultdict(set)
        """The test files that contain each word."""
        self._scratch = scratch
        self._problem = ""

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        source_of = cache(inspect.getsource)
        self.items = {digest(i.nodeid + source_of(i.function)): i for i in session.items}
        for file in {item.path for item in session.items}:
            for word in words(file.read_text(encoding="utf-8")):
                self.files_by_word[word].add(file)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """Note the first problem of a test, and spare pytest the time to format its traceback."""
        if call.excinfo and not self._problem:
            is_skipped = call.excinfo.errisinstance(pytest.skip.Exception)
            self._problem = SKIPPED if is_skipped else call.excinfo.exconly().splitlines()[0][:200]
        item.repr_failure = item._repr_failure_py = lambda *_, **__: self._problem

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self) -> tuple[str, str, str]:
        """Suppress the progress dots."""
        return "", "", ""

    def calls(self, tests: list[str]) -> Iterator[tuple[str, Callable[[], str]]]:
        """Yield a function for each test, which runs it and returns its problem, if any."""
        for test, following in pairwise([*tests, ""]):
            yield test, partial(self._run, self.items[test], self.items.get(following))

    def _run(self, item: pytest.Item, next_item: pytest.Item | None) -> str:
        self._problem = ""
        item.ihook.pytest_runtest_protocol(item=item, nextitem=next_item)
        return self._problem

    def run_guarded(self, work: Callable[[], Iterator[Any]], on_item: Callable[[Any], None]) -> int:
        """Like `run_forked`, but keep the child from other servers, files and processes."""

        def guarded_work() -> Iterator[Any]:
            mock.patch(_SOCKET_PARENT, self._scratch).start()
            go_offline(self._scratch)
            confine(self._scratch)
            yield from work()
            sys.stdout.flush()
            os._exit(0)  # An abandoned test may have left a thread that would delay the exit.

        return run_forked(guarded_work, on_item)
