"""Search the dashboard and the lab for crashes, cut numbers and unsafe commands.

    python -m tests.dashboard.search --start 5000 --seeds 20 --steps 200
    python -m tests.dashboard.search --target live --sweep markup absent
    python -m tests.dashboard.search --widths dead-nodes long-names
    python -m tests.dashboard.search --target replay --widths recovery

Each distinct crash is shrunk and printed once. The exit code is 1 if there was any.
"""

import argparse
import sys
from collections.abc import Iterator
from functools import partial

from tests.dashboard.search.cut_numbers import every_width
from tests.dashboard.search.explorer import choose_case, explore
from tests.dashboard.search.sample_keys import SAMPLES_BY_NAME
from tests.dashboard.search.session import Case, Crash, run_steps, shrink
from tests.dashboard.search.sweep import START, sweep
from tests.dashboard.search.targets import STARTS, TARGETS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--target", choices=TARGETS, default="lab")
    parser.add_argument("--start", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=6, help="the number of seeds")
    parser.add_argument("--steps", type=int, default=200, help="the number of steps for each seed")
    parser.add_argument(
        "--sweep", nargs="*", metavar="SAMPLE", help="sweep these kinds of key, or all of them"
    )
    parser.add_argument(
        "--widths", nargs="+", choices=STARTS, help="show each page at every width, in these states"
    )
    parser.add_argument("--no-shrink", action="store_true", help="print every step of a crash")
    return parser.parse_args()


def search(arguments: argparse.Namespace) -> Iterator[tuple[str, Crash | None]]:
    """Yield the name and the result of each run."""
    if arguments.widths:
        for start in arguments.widths:
            yield start, run_steps(Case(arguments.target, start), every_width)
        return
    if arguments.sweep is not None:
        for name in arguments.sweep or SAMPLES_BY_NAME:
            steps = partial(sweep, sample=SAMPLES_BY_NAME[name], every_key=True)
            yield name, run_steps(Case(arguments.target, START, (name,)), steps)
        return
    for seed in range(arguments.start, arguments.start + arguments.seeds):
        yield f"seed {seed}", explore(choose_case(arguments.target, seed), seed, arguments.steps)


def main() -> int:
    arguments = parse_arguments()
    symptoms = set()
    for name, crash in search(arguments):
        outcome = "passed" if crash is None else f"{crash.symptom} at step {len(crash.steps)}"
        print(f"{name}: {outcome}", flush=True)
        if crash is not None and crash.symptom not in symptoms:
            symptoms.add(crash.symptom)
            print(crash if arguments.no_shrink else shrink(crash), flush=True)
    return 1 if symptoms else 0


if __name__ == "__main__":
    sys.exit(main())
