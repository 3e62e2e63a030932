"""Generate mutants, and list those that no test notices. Run it again to resume."""

from __future__ import annotations

import argparse
import math
import subprocess
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from sqlitedict import SqliteDict

from tests.mutation.functions import changed_lines, digest, read_functions
from tests.mutation.mutants import Mutant, generate
from tests.mutation.offline import go_offline
from tests.mutation.runner import Runner, Verdict
from tests.mutation.scopes import SCOPES, modules
from tests.mutation.traces import Tracer

CAUGHT = (Verdict.KILLED, Verdict.TIMED_OUT)


def main() -> int:
    """Return 0 if every mutant was caught, 1 if not, and 2 if the run did not finish."""
    args = _parse_args()
    sys.path.insert(0, str(Path("node").resolve()))  # ahead of any installed copy
    if SCOPES[args.scope].is_offline:
        go_offline()
    args.state.mkdir(parents=True, exist_ok=True)
    traced = modules([*args.paths, *filter(Path.exists, SCOPES[args.scope].code)])
    tracer = Tracer([function for path in traced for function in read_functions(path)])
    with (
        SqliteDict(args.state / "mutants.sqlite", autocommit=True, outer_stack=False) as cache,
        SqliteDict(args.state / "traces.sqlite", autocommit=True, outer_stack=False) as traces,
        SqliteDict(args.state / "results.sqlite", autocommit=True, outer_stack=False) as results,
        TemporaryDirectory() as scratch,
    ):
        mutants = _select_mutants(args, cache)
        if not mutants:
            return 0
        runner = Runner(mutants, tracer, traces, results, args.seconds)
        # A test of a handwritten mutant also fails if a second bug hides the first.
        options = ["-qq", "--no-summary", "-k", "not mutant", f"--basetemp={scratch}/tests"]
        options.append("--timeout=0")  # The runner has its own limits, and needs SIGALRM for them.
        status = pytest.main([*options, *args.tests], plugins=[runner])
    _print_report(runner.verdicts, len(mutants))
    return 2 if status else int(any(verdict not in CAUGHT for verdict in runner.verdicts.values()))


def _select_mutants(args: argparse.Namespace, cache: SqliteDict) -> list[Mutant]:
    """Return mutants in random order, so that an interrupted run is a random sample too."""
    mutants = [
        mutant
        for path in modules(args.paths)
        for function in read_functions(path)
        for mutant in generate(function, cache)
        if not args.diff or mutant.line in args.changed[path]
    ]
    print(f"generated {len(mutants)} mutants", flush=True)
    if args.only:
        mutants = [mutant for mutant in mutants if mutant.id in args.only]
        if unknown := set(args.only) - {mutant.id for mutant in mutants}:
            sys.exit(f"unknown mutant {min(unknown)!r}; an ID changes when its function is edited")
    return sorted(mutants, key=lambda mutant: digest(f"{args.seed} {mutant.id}"))[: args.sample]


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
    add("--scope", choices=SCOPES, default="node", help="Default code and tests (default: node).")
    add("--diff", metavar="COMMIT", help="Mutate only the lines changed since this commit.")
    add("--sample", type=int, metavar="N", help="Number of mutants to test (default: all).")
    add("--seed", type=int, default=0, help="Seed of the sample.")
    add("--only", nargs="+", metavar="ID", help="Mutants to test, from an earlier report.")
    add("--tests", nargs="+", metavar="PATH", help="Tests (default: those of the scope).")
    add("--seconds", type=float, default=math.inf, help="CPU time per mutant in this run.")
    add("--state", type=Path, default=Path("build/mutation"), help="Directory for saved results.")
    args = parser.parse_args()
    if args.sample is not None and args.sample < 1:
        parser.error("--sample must be a positive integer")
    scope = SCOPES[args.scope]
    args.tests = args.tests or scope.tests
    paths = args.paths or ([Path("node"), Path("kvctl")] if args.diff else scope.code)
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
