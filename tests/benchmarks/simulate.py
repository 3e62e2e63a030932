"""Measure `kvctl.simulate`: how soon it finds classic bugs, and the cost of a passing run."""

import argparse
import gc
import io
import statistics
import sys
import time
from contextlib import redirect_stdout

import psutil

import kvctl
from tests.support import buggy_programs, redis_programs

PROGRAMS = {name: module for module in (buggy_programs, redis_programs) for name in module.PROGRAMS}


def search(name, **options):
    return PROGRAMS[name].search(name, **options)


def measure_detection(name, seeds):
    with redirect_stdout(io.StringIO()):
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


def measure_sleep(seconds):
    def expire(client):
        client.put("session", "", ttl_s=seconds - 1)
        time.sleep(seconds)
        assert not client.get("session").found

    started_s = time.process_time()
    kvctl.simulate(lambda sim: sim.run(expire))()
    return time.process_time() - started_s


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", action="append", choices=PROGRAMS)
    parser.add_argument("--seeds", type=int, default=20, help="searches of each buggy program")
    parser.add_argument("--runs", type=int, default=2000, help="runs of each corrected program")
    options = parser.parse_args()
    if options.runs and not options.program:
        for seconds in 10, 3600:
            print(f"200 runs that sleep for {seconds} s: {measure_sleep(seconds):.1f} CPU-seconds")
    for program in options.program or PROGRAMS:
        if options.seeds:
            print(f"{program}: {measure_detection(program, options.seeds)}", flush=True)
        if options.runs:
            print(f"{program}, corrected: {measure_cost(program, options.runs)}", flush=True)
