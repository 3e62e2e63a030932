"""Run the cluster simulation with one seed or a range of seeds."""

from __future__ import annotations

import argparse
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from tests.simulation.data_centers import in_centers
from tests.simulation.lab_export.export import open_failure
from tests.simulation.seeds import RunSummary, Tamper, explain, run_seed


def main() -> int:
    """Return 1 if any run violates an invariant, otherwise 0."""
    options = _parse()
    tamper = in_centers if options.dc else None
    if options.seed is not None:
        return _one(options.seed, options.lab, tamper)
    seeds = range(options.start, options.start + options.seeds)
    started_s = time.monotonic()
    failures: list[RunSummary] = []
    simulated_s = 0.0
    with ProcessPoolExecutor(options.jobs) as pool:
        runs = pool.map(partial(run_seed, tamper=tamper), seeds, chunksize=4)
        for done, summary in enumerate(runs, start=1):
            simulated_s += summary.virtual_s
            if summary.violation is not None:
                failures.append(summary)
                seed, flag = summary.options.seed, " --dc" if options.dc else ""
                print(f"seed {seed}: {summary.violation}")
                print(f"replay: python -m tests.simulation --seed {seed}{flag}", flush=True)
            if done % 100 == 0:
                print(_progress(done, started_s, failures), file=sys.stderr, flush=True)
    print(_progress(len(seeds), started_s, failures), f"{simulated_s / 60:.0f} simulated minutes")
    return 1 if failures else 0


def _progress(done: int, began_s: float, broken: list[RunSummary]) -> str:
    per_minute = done / (time.monotonic() - began_s) * 60
    return f"{done} seeds, {per_minute:.0f} per minute, {len(broken)} violations;"


def _one(seed: int, lab: Path | None, tamper: Tamper | None) -> int:
    summary = run_seed(seed, tamper)
    print(explain(summary))
    if summary.violation is None:
        print(
            f"puts: {dict(summary.puts)}, {summary.reads} reads, "
            f"{summary.virtual_s:.1f} simulated seconds"
        )
        return 0
    if lab is not None:
        _write_for_the_lab(summary, lab)
    return 1


def _write_for_the_lab(outcomes: RunSummary, place: Path) -> None:
    text = open_failure(outcomes.options)
    if text is None:
        print("could not reproduce the violation in the lab")
    else:
        place.write_text(text, encoding="utf-8")
        print(f"run `kvctl lab {place}` and press the right arrow key to take the failing step")


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds to run.")
    parser.add_argument("--start", type=int, default=0, help="First seed to run.")
    parser.add_argument("--jobs", type=int, default=1, help="Number of worker processes.")
    parser.add_argument("--seed", type=int, help="Run only this seed, and print its steps.")
    parser.add_argument("--dc", action="store_true", help="Simulate multiple data centers.")
    parser.add_argument("--lab", type=Path, help="Path of the lab script to write if --seed fails.")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
