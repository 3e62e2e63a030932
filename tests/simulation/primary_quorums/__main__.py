"""Check that primary replicas serve every request that they can, for a range of seeds."""

import argparse
import sys

from tests.simulation.primary_quorums.fault_starts import draw_edge, draw_start, run_start
from tests.simulation.primary_quorums.faults import draw_scenario
from tests.simulation.primary_quorums.own_writes import draw_splits, run_splits
from tests.simulation.primary_quorums.rule import find_violations

COMMAND = "python -m tests.simulation.primary_quorums"


def main() -> int:
    """Return 1 if any seed violates the rule, otherwise 0."""
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds to run.")
    parser.add_argument("--start", type=int, default=0, help="First seed to run.")
    options = parser.parse_args()
    failed = 0
    for seed in range(options.start, options.start + options.seeds):
        scenario, start, splits = draw_scenario(seed), draw_start(seed), draw_splits(seed)
        edge = draw_edge(seed)
        results = [
            (scenario, find_violations(scenario)),
            (start, run_start(start).violations),
            (edge, run_start(edge).violations),
            (splits, run_splits(splits).violations),
        ]
        if failures := [(case, violations) for case, violations in results if violations]:
            failed += 1
            for case, violations in failures:
                print(case, *violations, sep="\n  ")
            print(f"replay: {COMMAND} --start {seed} --seeds 1", flush=True)
    print(f"{options.seeds} seeds, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
