"""Find a seed that catches each mutant, and record it in `mutant_seeds.json`.

Any change in timing makes a seed take another course. A pinned seed that still works is kept.
"""

import argparse
import json
import sys

from tests.simulation.cases import CASES, PINS_FILE, read_pins
from tests.simulation.seeds import run_options


def main() -> int:
    """Return 1 if a mutant survives or the unmodified code fails, otherwise 0."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.repin", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="MUTANT", help="Mutants to pin (default: all).")
    parser.add_argument("--first", action="store_true", help="Find the lowest seed for each.")
    args = parser.parse_args()
    cases = {str(case): case for case in CASES}
    if unknown := set(args.names) - cases.keys():
        parser.error(f"unknown mutant {min(unknown)!r}")
    status = 0
    for name in args.names or cases:
        case, pinned = cases[name], read_pins().get(name)
        found = case.search(None if args.first else pinned)
        if found is None:
            print(f"{name}: survived {case.seeds_max} seeds", flush=True)
            status = 1
            continue
        seed, violation = found
        if seed != pinned and (bug := run_options(case.options(seed)).violation):
            print(f"{name}: seed {seed} also fails without the mutant: {bug}", flush=True)
            status = 1
            continue
        print(f"{name}: seed {seed} violates invariant {violation.number}", flush=True)
        pins = {key: value for key, value in read_pins().items() if key in cases} | {name: seed}
        PINS_FILE.write_text(json.dumps(pins, indent=2, sort_keys=True) + "\n")
    return status


if __name__ == "__main__":
    sys.exit(main())
