"""Compare the built-in store with etcd and Redis Cluster on this machine.

    python -m tests.benchmarks [--stores builtin,redis] [--rounds 3] [--seconds 5] [--write]

The table of medians goes to standard output, and each run's result to standard error. See
`kvctl help performance` for the method, and for the guarantees of each store.
"""

import argparse
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import ExitStack

from tests.benchmarks.loads import WORKLOADS, Load, Result, Row
from tests.benchmarks.report import PAGE, format_report, format_row, update_page
from tests.benchmarks.stores import STORES


def parse_arguments() -> argparse.Namespace:
    """Parse and validate the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks", description=(__doc__ or "").partition("\n")[0]
    )
    option = parser.add_argument
    option("--stores", default=",".join(STORES), help="Stores to run (default: %(default)s).")
    option("--rounds", type=int, default=3, help="Runs per store and workload (default: 3).")
    option("--seconds", type=float, default=5.0, help="Duration of each run (default: 5).")
    option("--warm-up", type=float, default=5.0, help="Warm-up seconds per row (default: 5).")
    option("--write", action="store_true", help=f"Replace the table in {PAGE.name}.")
    arguments = parser.parse_args()
    arguments.stores = list(dict.fromkeys(arguments.stores.split(",")))
    for name in arguments.stores:
        if name not in STORES:
            parser.error(f"unknown store {name!r}: use {', '.join(STORES)}")
    if not (arguments.rounds > 0 and arguments.seconds > 0 and arguments.warm_up > 0):
        parser.error("--rounds, --seconds and --warm-up must be positive")
    if arguments.write and len(arguments.stores) < len(STORES):
        parser.error("--write requires all stores, so that the whole table comes from one run")
    return arguments


def run_rounds(
    loads: Sequence[Load], rounds: int, seconds: float, warm_up_s: float
) -> dict[Row, list[Result]]:
    """Warm up, run each entry of `loads` in turn, and return the results of every round."""
    results: dict[Row, list[Result]] = {}
    for load in loads:
        print(f"warming up {load.name}", file=sys.stderr)
        for workload in load.workloads:
            load.run(workload, warm_up_s)
    for number in range(1, rounds + 1):
        for workload in WORKLOADS:
            selected = [load for load in loads if workload in load.workloads]
            for load in selected if number % 2 else reversed(selected):
                result = load.run(workload, seconds)
                row = Row(load.in_flight, workload, load.name)
                results.setdefault(row, []).append(result)
                line = format_row(row, result)
                print(f"round {number} {line} load {os.getloadavg()[0]:.1f}", file=sys.stderr)
    return results


def main() -> None:
    """Start the stores, run the benchmark and print the table."""
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop the servers on SIGTERM too.
    with ExitStack() as stack:
        loads: list[Load] = []
        for name in arguments.stores:
            print(f"starting {name}", file=sys.stderr)
            loads += STORES[name](stack)
        results = run_rounds(loads, arguments.rounds, arguments.seconds, arguments.warm_up)
        report = format_report(results, arguments.rounds, arguments.seconds, arguments.warm_up)
        print(report, end="", flush=True)
        if arguments.write:
            PAGE.write_text(update_page(PAGE.read_text(), report))


if __name__ == "__main__":
    main()
