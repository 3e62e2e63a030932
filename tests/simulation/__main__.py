"""Run the cluster simulation with one seed or a range of seeds."""

import argparse
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.simulation.options import FOCUSES, MODES, Options, draw_options
from tests.simulation.seeds import find_violation, format_report, run_options


def main(argv: list[str] | None = None) -> int:
    """Return 1 if any run violates an invariant, otherwise 0."""
    args = _parse_args(argv)
    modes = [name for name in (*MODES, *FOCUSES) if getattr(args, name)]
    if args.seed is not None:
        return _run_single_seed(draw_options(args.seed, modes), args.lab)
    seeds = range(args.start, args.start + args.seeds)
    started_s, failures = time.monotonic(), 0
    with ExitStack() as stack:
        run_all = map if args.jobs == 1 else stack.enter_context(ProcessPoolExecutor(args.jobs)).map
        for done, violation in enumerate(run_all(partial(find_violation, modes=modes), seeds), 1):
            if violation is not None:
                failures += 1
                seed, flags = seeds[done - 1], "".join(f" --{name}" for name in modes)
                print(f"seed {seed}: {violation}")
                print(f"replay: python -m tests.simulation --seed {seed}{flags}", flush=True)
            if done % 100 == 0 or done == len(seeds):
                rate = done / (time.monotonic() - started_s) * 60
                print(f"{done} seeds, {rate:.0f} per minute, {failures} violations", flush=True)
    return 1 if failures else 0


def _run_single_seed(options: Options, lab: Path | None) -> int:
    summary = run_options(options)
    print(format_report(summary))
    print(f"outcomes: {dict(summary.outcomes)}, {summary.simulated_s:.1f} simulated seconds")
    if lab is not None:
        _write_lab_script(options, lab)
    return 0 if summary.violation is None else 1


def _write_lab_script(options: Options, path: Path) -> None:
    # Imported here because the lab is slow to import.
    from tests.simulation.lab_export.export import ExportError, export_failure

    try:
        path.write_text(export_failure(options), encoding="utf-8")
    except ExportError as error:
        print(f"cannot export a lab script: {error}", file=sys.stderr)
    else:
        print(f"run `kvctl lab {path}` and press the right arrow key to take the failing step")


def _parse_args(argv: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="Number of seeds to run.")
    parser.add_argument("--start", type=int, default=0, help="First seed to run.")
    parser.add_argument("--jobs", type=int, default=1, help="Number of worker processes.")
    parser.add_argument("--seed", type=int, help="Run only this seed, and print its steps.")
    parser.add_argument("--lab", type=Path, help="Path of the lab script to write if --seed fails.")
    for name, (share, description) in MODES.items():
        text = f"Give every seed {description} (default: {share * 100:.0f}%% of seeds)."
        parser.add_argument(f"--{name}", action="store_true", help=text)
    focus = parser.add_mutually_exclusive_group()
    for name in FOCUSES:
        text = f"Make every seed inject faults during {name.replace('-', ' ')}."
        focus.add_argument(f"--{name}", dest=name, action="store_true", help=text)
    args = parser.parse_args(argv)
    if args.lab is not None and args.seed is None:
        parser.error("--lab requires --seed")
    return args


if __name__ == "__main__":
    sys.exit(main())
