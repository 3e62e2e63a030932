"""Compare the client with and without detours and hedged reads, for a range of seeds."""

import argparse
import sys
from concurrent.futures import ProcessPoolExecutor

from tests.simulation.slow_nodes.answers import draw_slow_fault, find_wrong_answers
from tests.simulation.slow_nodes.lasting_faults import draw_fault, find_excess_failures
from tests.simulation.slow_nodes.properties import find_violations
from tests.simulation.slow_nodes.scenario import draw_scenario

COMMAND = "python -m tests.simulation.slow_nodes"


def main() -> int:
    """Return 1 if any seed violates a property, otherwise 0."""
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds to run.")
    parser.add_argument("--start", type=int, default=0, help="First seed to run.")
    parser.add_argument("--jobs", type=int, default=1, help="Number of worker processes.")
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument(
        "--lasting", action="store_true", help="Compare a lasting slowdown with a kill instead."
    )
    instead.add_argument(
        "--answers", action="store_true", help="Look for wrong answers under slow faults instead."
    )
    options = parser.parse_args()
    seeds = range(options.start, options.start + options.seeds)
    draw, check, command = draw_scenario, find_violations, COMMAND
    if options.lasting:
        draw, check, command = draw_fault, find_excess_failures, f"{COMMAND} --lasting"
    elif options.answers:
        draw, check, command = draw_slow_fault, find_wrong_answers, f"{COMMAND} --answers"
    scenarios = [draw(seed) for seed in seeds]
    failed = 0
    with ProcessPoolExecutor(options.jobs) as pool:
        results = pool.map(check, scenarios, chunksize=8 if check is find_violations else 1)
        for scenario, violations in zip(scenarios, results, strict=True):
            if violations:
                failed += 1
                print(scenario, *violations, sep="\n  ")
                print(f"replay: {command} --start {scenario.seed} --seeds 1", flush=True)
    print(f"{len(seeds)} seeds, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
