"""The statements that each test executes, which decide the tests to run for a mutant.

Tracing every test takes minutes, so the traces are saved, and each run adds to them for a limited
time. A trace is outdated once the test executes a function that has been edited. It remains a good
guide to the other functions until it is replaced.
"""

import signal
import time
from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass, replace
from pathlib import Path

from tests.mutation.mutants import Mutant
from tests.mutation.probes import Probes, Statements
from tests.mutation.related_tests import relatedness
from tests.mutation.suite import Suite

TEST_CPU_MAX_S, TEST_ELAPSED_MAX_S = 5.0, 15
"""A slower test is left out, because it would use up the time of any mutant."""


@dataclass(frozen=True)
class Trace:
    """One run of a test without a mutant."""

    cpu_s: float
    elapsed_s: float
    statements: Statements
    problem: str = ""
    """The reason why the test cannot check a mutant."""


class Traces:
    """The traces of a suite, reduced to the functions of some mutants."""

    def __init__(
        self, suite: Suite, probes: Probes, saved: MutableMapping[str, Trace], mutants: list[Mutant]
    ) -> None:
        self._suite, self._probes, self._saved = suite, probes, saved
        self._functions = {(str(mutant.function.path), mutant.function.id) for mutant in mutants}
        self.by_test: dict[str, Trace] = {}
        self._edited_modules: dict[str, set[str]] = {}
        """For each test, the modules in which it executed a function that has changed since."""
        for test, trace in saved.items():
            if test in suite.items:
                self._add(test, trace)

    def _add(self, test: str, trace: Trace) -> None:
        self._edited_modules[test] = {
            path
            for path, functions in trace.statements.items()
            if not functions.keys() <= self._probes.function_ids.get(path, set())
        }
        kept: Statements = {}
        for path, function_id in self._functions:
            if bits := trace.statements.get(path, {}).get(function_id):
                kept.setdefault(path, {})[function_id] = bits
        self.by_test[test] = replace(trace, statements=kept)

    def covering(self, mutant: Mutant) -> list[str]:
        """Return the usable tests that execute the mutated statement."""
        path, function_id = str(mutant.function.path), mutant.function.id
        bits = sum(1 << offset for offset in mutant.statement_offsets())
        return [
            test
            for test, trace in self.by_test.items()
            if not trace.problem and trace.statements.get(path, {}).get(function_id, 0) & bits
        ]

    def pending(self) -> list[str]:
        """Return the tests whose trace is missing or may mislead, with the most useful first."""
        modules = {path for path, _ in self._functions}
        files = {test: Path(item.nodeid.split("::")[0]) for test, item in self._suite.items.items()}
        signs = relatedness(set(map(Path, modules)), set(files.values()))
        ranks = {}
        for test, item in self._suite.items.items():
            edited = self._edited_modules.get(test)
            is_affected = bool(edited and edited & modules)
            if edited is None or is_affected or (edited and signs[files[test]]):
                is_slow = item.get_closest_marker("slow") is not None
                is_unrelated = not (is_affected or signs[files[test]])
                ranks[test] = (is_unrelated, is_slow, edited is not None, -signs[files[test]])
        return sorted(ranks, key=ranks.get)

    def trace(self, tests: list[str], seconds: float) -> None:
        """Trace the tests in order, and start no further one after `seconds`."""
        end_s = time.monotonic() + seconds
        remaining = dict.fromkeys(tests)

        def run_remaining() -> Iterator[tuple[str, Trace]]:
            for test, call in self._suite.calls(list(remaining)):
                if time.monotonic() > end_s:
                    return
                signal.setitimer(signal.ITIMER_PROF, TEST_CPU_MAX_S)
                signal.alarm(TEST_ELAPSED_MAX_S)
                self._probes.take()
                cpu_s, elapsed_s = time.process_time(), time.monotonic()
                problem = call()
                cpu_s, elapsed_s = time.process_time() - cpu_s, time.monotonic() - elapsed_s
                yield test, Trace(cpu_s, elapsed_s, self._probes.take(), problem)

        def save(traced: tuple[str, Trace]) -> None:
            test, trace = traced
            del remaining[test]
            self._saved[test] = trace
            self._add(test, trace)

        while (status := self._suite.run_guarded(run_remaining, save)) and remaining:
            is_slow = status in (-signal.SIGPROF, -signal.SIGALRM)
            save((next(iter(remaining)), Trace(0, 0, {}, "too slow" if is_slow else "crashed")))
