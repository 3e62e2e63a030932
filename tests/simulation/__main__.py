"""Many runs, or one: `python -m tests.simulation --help`."""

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
    """Returns 1 if some promise was broken."""
    options = _parse()
    tamper = in_centers if options.dc else None
    if options.seed is not None:
        return _one(options.seed, options.lab, tamper)
    seeds = range(options.start, options.start + options.seeds)
    began_s = time.monotonic()
    broken: list[RunSummary] = []
    virtual_s = 0.0
    with ProcessPoolExecutor(options.jobs) as pool:
        runs = pool.map(partial(run_seed, tamper=tamper), seeds, chunksize=4)
        for done, outcomes in enumerate(runs, start=1):
            virtual_s += outcomes.virtual_s
            if outcomes.violation is not None:
                broken.append(outcomes)
                seed, flag = outcomes.options.seed, " --dc" if options.dc else ""
                print(f"seed {seed}: {outcomes.violation}")
                print(f"replay: python -m tests.simulation --seed {seed}{flag}", flush=True)
            if done % 100 == 0:
                print(_progress(done, began_s, broken), file=sys.stderr, flush=True)
    print(_progress(len(seeds), began_s, broken), f"{virtual_s / 60:.0f} virtual minutes")
    return 1 if broken else 0


def _progress(done: int, began_s: float, broken: list[RunSummary]) -> str:
    per_minute = done / (time.monotonic() - began_s) * 60
    return f"{done} seeds, {per_minute:.0f} a minute, {len(broken)} violations;"


def _one(seed: int, lab: Path | None, tamper: Tamper | None) -> int:
    outcomes = run_seed(seed, tamper)
    print(explain(outcomes))
    if outcomes.violation is None:
        print(
            f"puts: {dict(outcomes.puts)}, {outcomes.reads} reads, "
            f"{outcomes.virtual_s:.1f} virtual seconds"
        )
        return 0
    if lab is not None:
        _write_for_the_lab(outcomes, lab)
    return 1


def _write_for_the_lab(outcomes: RunSummary, place: Path) -> None:
    text = open_failure(outcomes.options)
    if text is None:
        print("the same steps do not lead there in the lab.")
    else:
        place.write_text(text, encoding="utf-8")
        print(f"kvctl lab {place} opens it; the right arrow takes the step that goes wrong.")


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="how many runs")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--seed", type=int, help="run just this one")
    parser.add_argument("--dc", action="store_true", help="in several data centers")
    parser.add_argument("--lab", type=Path, help="write a failed --seed as a file for kvctl lab")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
