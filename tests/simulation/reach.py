"""Report the branches of the node's core and the client's request path that seeds never execute.

In the `Missing` column, `12-14` are lines that never ran, and `12->20` is a branch never taken.
"""

import argparse
import sys
from pathlib import Path

import coverage
import pytest

NODE_PACKAGES = ("causality", "coordinator", "replication", "membership", "consensus", "core")
CLIENT_MODULES = (
    "attempts",
    "batch",
    "connection",
    "dispatch",
    "outcome",
    "replies",
    "request",
    "request_loop",
    "routing",
    "scans",
    "timeouts",
    "topology_refresh",
    "write_order",
)
MEASURED = (
    *(f"*/kvctl_node/{package}/*" for package in NODE_PACKAGES),
    *(f"*/kvctl/client/{module}.py" for module in CLIENT_MODULES),
)


def main() -> int:
    """Return 1 if a seed or a test fails, otherwise 0."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.reach", description=__doc__)
    parser.add_argument("--seeds", default="400", help="Number of seeds to run.")
    parser.add_argument("--start", default="0", help="First seed to run.")
    parser.add_argument(
        "--tests", nargs="+", metavar="PATH", help="Tests whose branches also count as reached."
    )
    parser.add_argument("--data", type=Path, help="File in which several runs accumulate results.")
    args = parser.parse_args()
    measurement = coverage.Coverage(
        data_file=args.data, auto_data=bool(args.data), branch=True, include=MEASURED
    )
    with measurement.collect():
        # Imported here so that the measurement includes module-level statements.
        from tests.simulation.__main__ import main as run_seeds

        status = run_seeds(["--seeds", args.seeds, "--start", args.start])
        if args.tests:
            status |= pytest.main(["-q", *args.tests]) != 0
    measurement.report(show_missing=True, skip_covered=True, precision=1)
    return status


if __name__ == "__main__":
    sys.exit(main())
