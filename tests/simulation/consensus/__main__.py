"""Run the topology consensus simulation with a range of seeds."""

import argparse
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from tests.simulation.consensus.nemesis import run_consensus_seed


def main() -> int:
    """Return 1 if any run violates an invariant, otherwise 0."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation.consensus", description=__doc__
    )
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds to run.")
    parser.add_argument("--start", type=int, default=0, help="First seed to run.")
    parser.add_argument("--jobs", type=int, default=1, help="Number of worker processes.")
    options = parser.parse_args()
    seeds = range(options.start, options.start + options.seeds)
    event_counts: Counter[str] = Counter()
    violations = 0
    with ProcessPoolExecutor(options.jobs) as pool:
        for summary in pool.map(run_consensus_seed, seeds, chunksize=8):
            event_counts.update(summary.event_counts)
            if summary.violation:
                violations += 1
                print(f"seed {summary.seed}: {summary.violation}", flush=True)
    print(f"{len(seeds)} seeds, {violations} violations; {dict(event_counts)}")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
