"""Measure how often `kvctl check` detects a defect in an in-memory store.

    python -m tests.benchmarks.detection [--runs 20] [--seconds 5] [--outside]

Each run crashes the store once. A cell of the table gives the invalid verdicts among the runs in
which the defect affected a write. The last row counts the invalid verdicts among the other runs,
including those on a correct store, and must be 0.
"""

import argparse
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple
from unittest.mock import patch

from kvctl.extensions.check import Result
from kvctl.extensions.check_runner import runner
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.fault_schedule import FaultKind
from tests.support.checked_runs import run_check
from tests.unit.extensions.check_runner.defective_target import Defect, DefectiveTarget

RATES_HZ = {"`--rate 10`": 10.0, "`--rate 30`": 30.0, "No rate limit": 0.0}
LATENCY_S = 0.005
"""The duration of a request, which gives eight clients about 1,500 operations per second."""
OUTAGE_S = 1.0
CONCURRENT_RUNS = 20

targets: dict[str, DefectiveTarget] = {}


class Run(NamedTuple):
    has_misbehaved: bool
    is_invalid: bool


def run_once(defect: Defect, rate_hz: float, arguments: argparse.Namespace, seed: int) -> Run:
    """Check a new store, which either the nemesis or a timer crashes."""
    url = f"redis://memory{seed}.invalid:1"
    targets[url] = target = DefectiveTarget(defect, latency_s=LATENCY_S)
    plan = Plan(
        workload="recreate" if defect is Defect.RESURRECTION else "register",
        seed=seed,
        seconds=arguments.seconds,
        rate_hz=rate_hz,
        faults=() if arguments.outside else (FaultKind.KILL,),
        target=url,
    )
    if arguments.outside:
        crash_s = random.Random(seed).uniform(0.2, 0.5) * arguments.seconds
        threading.Timer(crash_s, target.crash).start()
        threading.Timer(crash_s + OUTAGE_S, target.restart).start()
    verdict = run_check(plan).verdict
    return Run(target.has_misbehaved, verdict.result is Result.INVALID)


def format_share(runs: list[Run]) -> str:
    return f"{sum(run.is_invalid for run in runs)} of {len(runs)}"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--runs", type=int, default=20, help="Runs per defect and rate.")
    parser.add_argument("--seconds", type=float, default=5.0, help="Duration of each run.")
    parser.add_argument(
        "--outside", action="store_true", help="Crash the store without telling the check."
    )
    arguments = parser.parse_args()
    print(f"| Defect | {' | '.join(RATES_HZ)} |\n|{' --- |' * (len(RATES_HZ) + 1)}")
    unaffected: dict[float, list[Run]] = {rate_hz: [] for rate_hz in RATES_HZ.values()}
    with (
        patch.object(runner, "open_target", lambda url, options: targets.pop(url)),
        ThreadPoolExecutor(CONCURRENT_RUNS) as threads,
    ):
        for defect in Defect:
            cells = []
            for rate_hz in RATES_HZ.values():
                run_seed = partial(run_once, defect, rate_hz, arguments)
                runs = list(threads.map(run_seed, range(arguments.runs)))
                unaffected[rate_hz] += [run for run in runs if not run.has_misbehaved]
                cells.append(format_share([run for run in runs if run.has_misbehaved]))
            if defect is not Defect.NONE:
                print(f"| {defect.capitalize()} | {' | '.join(cells)} |", flush=True)
    print(f"| No defect occurred | {' | '.join(map(format_share, unaffected.values()))} |")


if __name__ == "__main__":
    main()
