"""Many runs of the agreement on maps: `python -m tests.simulation.consensus --seeds 1000`."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from tests.simulation.consensus.nemesis import run_map_seed


def main() -> int:
    """Returns 1 if anything was violated."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation.consensus", description=__doc__
    )
    parser.add_argument("--seeds", type=int, default=100, help="how many runs")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    options = parser.parse_args()
    seeds = range(options.start, options.start + options.seeds)
    happened: Counter[str] = Counter()
    violations = 0
    with ProcessPoolExecutor(options.jobs) as pool:
        for outcome in pool.map(run_map_seed, seeds, chunksize=8):
            happened.update(outcome.happened)
            if outcome.violation:
                violations += 1
                print(f"seed {outcome.seed}: {outcome.violation}", flush=True)
    print(f"{len(seeds)} seeds, {violations} violations; {dict(happened)}")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
