"""The verdict on a mutant, for which a process is forked.

The process runs only the tests that execute the mutated statement, and exits at the first failure.
Results are saved after each mutant. A later run skips a killed mutant while the test that killed
it is unchanged, and gives a survivor only the tests that it has not passed yet.
"""

import math
import os
import signal
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

import pytest

from tests.mutation.mutants import Mutant
from tests.mutation.suite import SKIPPED, Suite, words
from tests.mutation.traces import Traces

TEST_FAILED, RUNNER_CRASHED = 70, 1
"""The exit codes of a forked process."""
TIMEOUT_FACTOR, TIMEOUT_EXTRA_S = 5, 2.0
"""A test hangs if it uses this multiple of its traced CPU time, plus the extra seconds."""
BLOCKED_EXTRA_S = 5.0
"""The extra seconds in the same limit on elapsed time, which ends a deadlock."""
UNIQUE_WORD_ODDS = 200
"""The odds of a kill that are shared among the test files that have a word of the mutant."""


class Verdict(StrEnum):
    KILLED = "killed"
    TIMED_OUT = "timed out"
    SURVIVED = "survived"
    NOT_EXECUTED = "not executed"
    UNFINISHED = "unfinished"


@dataclass
class Result:
    """The IDs of the tests that a mutant has passed, and of the one that it failed."""

    passed: set[str] = field(default_factory=set)
    failed: str = ""
    timed_out: bool = False


class Runner:
    """Runs mutants against the tests that execute them."""

    def __init__(
        self, suite: Suite, traces: Traces, results: MutableMapping[str, Result], seconds_max: float
    ) -> None:
        self._suite, self._traces, self._results = suite, traces, results
        self._seconds_max = seconds_max
        self._confirmed: set[str] = set()
        self._kills: dict[object, Counter[str]] = defaultdict(Counter)
        """The number of mutants that each test has killed, by function ID and by module."""

    def test(self, mutant: Mutant) -> Verdict:
        result = self._results.get(mutant.id, Result())
        while result.failed not in self._suite.items:
            if not (covering := self._covering_tests(mutant)):
                return Verdict.NOT_EXECUTED
            result = Result(result.passed)
            pending = [test for test in covering if test not in result.passed]
            if pending and self._seconds_max:
                self._run(mutant, pending, result)
            if not result.failed:
                self._results[mutant.id] = result
                is_finished = result.passed.issuperset(covering)
                return Verdict.SURVIVED if is_finished else Verdict.UNFINISHED
            if not self._passes_without_mutant(result.failed):
                result.failed = ""
            self._results[mutant.id] = result
        for scope in (mutant.function.id, mutant.function.path):
            self._kills[scope][result.failed] += 1
        return Verdict.TIMED_OUT if result.timed_out else Verdict.KILLED

    def _passes_without_mutant(self, test: str) -> bool:
        """Trace a test again, because an edit may have broken it since it was last traced."""
        if test not in self._confirmed:
            self._traces.trace([test], math.inf)
            self._confirmed.add(test)
        return not self._traces.by_test[test].problem

    def _covering_tests(self, mutant: Mutant) -> list[str]:
        """Return the tests that execute the statement, with the likeliest quick failures first.

        The tests of a file tend to notice the same things, so each further one counts as costlier.
        """
        in_function, in_module = self._kills[mutant.function.id], self._kills[mutant.function.path]
        cpu_s = {test: self._traces.by_test[test].cpu_s for test in self._traces.covering(mutant)}
        costs, file_cpu_s, affinity = {}, Counter(), self._affinity(mutant)
        for test in sorted(cpu_s, key=cpu_s.get):
            file = self._suite.items[test].path
            file_cpu_s[file] += cpu_s[test]
            odds = 1 + 100 * (test in in_function) + 10 * (test in in_module) + affinity[file]
            costs[test] = file_cpu_s[file] / odds
        return sorted(costs, key=costs.get)

    def _affinity(self, mutant: Mutant) -> Counter[Path]:
        """Rate the test files by the rare words that they share with the change and its module."""
        affinity: Counter[Path] = Counter()
        for word in words(f"{mutant.function.path.stem} {mutant.function.name} {mutant.diff()}"):
            files = self._suite.files_by_word.get(word, ())
            affinity.update(dict.fromkeys(files, UNIQUE_WORD_ODDS // max(1, len(files))))
        return affinity

    def _run(self, mutant: Mutant, tests: list[str], result: Result) -> None:
        def passing_tests() -> Iterator[str]:
            mutant.function.replace(mutant.source)
            end_s = time.process_time() + self._seconds_max
            for test, call in self._suite.calls(tests):
                trace = self._traces.by_test[test]
                signal.setitimer(signal.ITIMER_PROF, TIMEOUT_FACTOR * trace.cpu_s + TIMEOUT_EXTRA_S)
                signal.alarm(round(TIMEOUT_FACTOR * trace.elapsed_s + BLOCKED_EXTRA_S))
                try:
                    if call() not in ("", SKIPPED):
                        os._exit(TEST_FAILED)
                except KeyboardInterrupt:  # A command did not handle the test's interrupt.
                    os._exit(TEST_FAILED)
                yield test
                if time.process_time() > end_s:
                    return

        status = self._suite.run_guarded(passing_tests, result.passed.add)
        if status == RUNNER_CRASHED:
            pytest.exit(f"the process for mutant {mutant.id} crashed")
        if status:
            result.failed = next((test for test in tests if test not in result.passed), "")
            result.timed_out = status in (-signal.SIGPROF, -signal.SIGALRM)
