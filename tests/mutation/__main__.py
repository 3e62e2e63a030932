"""Generate mutants, and list those that no test notices. Run it again to resume."""

import argparse
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from functools import partial
from itertools import islice
from pathlib import Path

import pytest
from sqlitedict import SqliteDict

from tests.mutation.functions import changed_lines, digest, modules, read_functions
from tests.mutation.mutants import Mutant, generate
from tests.mutation.probes import Probes
from tests.mutation.runner import Runner, Verdict
from tests.mutation.scopes import SCOPES
from tests.mutation.suite import Suite
from tests.mutation.traces import Traces

CAUGHT = (Verdict.KILLED, Verdict.TIMED_OUT)
SOURCE = [Path("node"), Path("kvctl")]


class _Session:
    """A pytest plugin that replaces the test loop, and fills `verdicts`."""

    def __init__(
        self, args: argparse.Namespace, mutants: list[Mutant], suite: Suite, probes: Probes
    ) -> None:
        self.verdicts: dict[Mutant, Verdict] = {}
        self._args, self._mutants, self._suite, self._probes = args, mutants, suite, probes

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed or not session.items:
            pytest.exit("the tests could not be collected")
        open_saved = partial(_open_saved, self._args.state)
        with open_saved("traces") as saved, open_saved("results") as results:
            traces = Traces(self._suite, self._probes, saved, self._mutants)
            self._trace(traces)
            runner = Runner(self._suite, traces, results, self._args.seconds)
            for done, mutant in enumerate(self._mutants, 1):
                self.verdicts[mutant] = runner.test(mutant)
                if done % 100 == 0:
                    print(f"tested {done} of {len(self._mutants)} mutants", flush=True)
        return True

    def _trace(self, traces: Traces) -> None:
        pending = traces.pending()
        print(f"tracing {len(pending)} of {len(self._suite.items)} tests", flush=True)
        traces.trace(pending, self._args.trace_seconds)
        left_out = sorted(
            f"{self._suite.items[test].nodeid}: {trace.problem}\n"
            for test, trace in traces.by_test.items()
            if trace.problem
        )
        (listing := self._args.state / "left_out.txt").write_text("".join(left_out))
        print(f"left out {len(left_out)} tests that cannot run here, as listed in {listing}")
        if remaining := len(traces.pending()):
            print(f"{remaining} tests are still to be traced; repeat the command to continue")


def main() -> int:
    """Return 0 if every mutant was caught, 1 if not, and 2 if the run did not finish."""
    args = _parse_args()
    sys.path.insert(0, str(Path("node").resolve()))  # ahead of any installed copy
    args.state.mkdir(parents=True, exist_ok=True)
    mutants = list(islice(_draw_mutants(args), args.sample))
    if unknown := set(args.only or ()) - {mutant.id for mutant in mutants}:
        sys.exit(f"unknown mutant {min(unknown)!r}; an ID changes when its function is edited")
    print(f"selected {len(mutants)} mutants", flush=True)
    if not mutants:
        return 0
    with _open_saved(args.state, "probes") as cache:
        probes = Probes(modules(SOURCE), cache)
    probes.install()
    with tempfile.TemporaryDirectory() as scratch:
        tempfile.tempdir = os.environ["TMPDIR"] = scratch
        os.environ["HYPOTHESIS_STORAGE_DIRECTORY"] = f"{scratch}/hypothesis"
        suite = Suite(Path(scratch))
        session = _Session(args, mutants, suite, probes)
        options = ["-qq", "--no-summary", f"--basetemp={scratch}/t"]
        options += ["-k", "not mutant"]  # A second bug can hide a handwritten mutant from its test.
        options.append("--timeout=0")  # The runner has its own limits, and needs SIGALRM for them.
        options.append("--assert=plain")  # Otherwise, pytest would import kvctl without the probes.
        status = pytest.main([*options, *args.tests], plugins=[suite, session])
    _print_report(session.verdicts, len(mutants))
    return 2 if status else int(any(verdict not in CAUGHT for verdict in session.verdicts.values()))


def _open_saved(state: Path, name: str) -> SqliteDict:
    return SqliteDict(state / f"{name}.db", autocommit=True, journal_mode="OFF", outer_stack=False)


def _draw_mutants(args: argparse.Namespace) -> Iterator[Mutant]:
    """Yield mutants in random order, so that an interrupted run is a random sample too."""
    candidates = [
        mutant
        for path in modules(args.paths)
        for function in read_functions(path)
        if not args.diff or not args.changed[path].isdisjoint(function.lines)
        for mutant in generate(function)
        if not args.only or mutant.id in args.only
    ]
    drawn = set()
    for mutant in sorted(candidates, key=lambda mutant: digest(f"{args.seed} {mutant.id}")):
        change = (mutant.function.id, mutant.source)
        if change not in drawn and mutant.is_valid():
            drawn.add(change)
            if not args.diff or mutant.line in args.changed[mutant.function.path]:
                yield mutant


def _print_report(verdicts: dict[Mutant, Verdict], selected: int) -> None:
    for mutant in sorted(verdicts, key=lambda mutant: (mutant.function.path, mutant.line)):
        if verdicts[mutant] not in CAUGHT:
            print(f"{mutant.function.path}:{mutant.line}: {mutant.id} {verdicts[mutant]}")
            print(mutant.diff())
    counts = Counter(verdicts.values())
    totals = ", ".join(f"{counts[verdict]} {verdict}" for verdict in Verdict)
    print(f"{len(verdicts)} of {selected} mutants: {totals}")


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", type=Path, metavar="PATH", help="Modules or directories to mutate.")
    add("--scope", choices=SCOPES, default="node", help="Named set of modules (default: node).")
    add("--diff", metavar="COMMIT", help="Mutate only the lines changed since this commit.")
    add("--sample", type=int, metavar="N", help="Number of mutants to test (default: all).")
    add("--seed", type=int, default=0, help="Seed of the sample.")
    add("--only", nargs="+", metavar="ID", help="Mutants to test, from an earlier report.")
    add("--tests", nargs="+", default=[], metavar="PATH", help="Tests (default: all).")
    add("--seconds", type=float, default=5, help="CPU time per mutant (default: 5).")
    add("--trace-seconds", type=float, default=300, help="Time for tracing tests (default: 300).")
    add("--state", type=Path, default=Path("build/mutation"), help="Directory for saved results.")
    args = parser.parse_args()
    if args.sample is not None and args.sample < 1:
        parser.error("--sample must be a positive integer")
    paths = args.paths or (SOURCE if args.diff else SCOPES[args.scope])
    for path in paths:
        is_code = path.is_dir() or (path.is_file() and path.suffix == ".py")
        if not is_code or not path.resolve().is_relative_to(Path.cwd()):
            parser.error(f"'{path}' is not a module or directory of this repository")
    args.paths = [path.resolve().relative_to(Path.cwd()) for path in paths]
    if args.diff:
        try:
            args.changed = changed_lines(args.diff, args.paths)
        except subprocess.CalledProcessError:
            parser.error(f"cannot compare with {args.diff!r}")
        args.paths = list(args.changed)
    return args


if __name__ == "__main__":
    sys.exit(main())
