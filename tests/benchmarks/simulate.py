"""Measure `kvctl.simulate`: how soon it finds six classic bugs, and the cost of a passing run."""

import argparse
import gc
import statistics
import sys
import time

import psutil

from tests.support.buggy_programs import PROGRAMS, search


def measure_detection(name, seeds):
    reports = [report for seed in range(seeds) if (report := search(name, seed=seed))]
    runs = [int(report.split()[1]) for report in reports] or [0]
    lines = max((len(report.splitlines()) for report in reports), default=0)
    return (
        f"found from {len(reports)} of {seeds} seeds, by run {statistics.median(runs):g} (median) "
        f"and {max(runs)} (worst), in at most {lines} lines"
    )


def measure_cost(name, runs):
    started_s = time.process_time()
    if report := search(name, fixed=True, runs=runs):
        sys.exit(report)
    rate = runs / (time.process_time() - started_s)
    resident_mib = psutil.Process().memory_info().rss >> 20
    gc.collect()
    return f"{rate:.0f} runs per CPU-second, {resident_mib} MiB, {len(gc.get_objects())} objects"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", action="append", choices=PROGRAMS)
    parser.add_argument("--seeds", type=int, default=20, help="searches of each buggy program")
    parser.add_argument("--runs", type=int, default=2000, help="runs of each corrected program")
    options = parser.parse_args()
    for program in options.program or PROGRAMS:
        if options.seeds:
            print(f"{program}: {measure_detection(program, options.seeds)}", flush=True)
        if options.runs:
            print(f"{program}, corrected: {measure_cost(program, options.runs)}", flush=True)
