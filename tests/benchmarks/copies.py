"""Compare the time of `kvctl inspect` with that of `get` and `scan`, on five running nodes.

    python -m tests.benchmarks.copies [--keys 100000] [--rounds 9]

The records and the method are those of `tests.benchmarks.scan`. Run it on an idle machine.
"""

import argparse
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.benchmarks.report import describe_machine
from tests.benchmarks.scan import SETTLE_S, Command, make_records, measure_rounds, start_kvctl

NODES, REPLICAS = 5, 3
_HEADER = (
    "| Command | Store | Time (s) | Relative to get or scan | Server CPU (s) | Client CPU (s) |",
    "| --- | --- | --- | --- | --- | --- |",
)


def compare(keys: int, rounds: int) -> list[str]:
    """Return the table's rows."""
    records = make_records(keys)
    with ExitStack() as stack:
        output = Path(stack.enter_context(TemporaryDirectory(prefix="kvctl-bench-")), "output")
        scan, *_ = start_kvctl(stack, str(Path(sys.executable).with_name("kvctl")), NODES, records)
        kvctl, key = scan.script.removesuffix(" scan"), records[0][0]

        def command(arguments: str, lines: int) -> Command:
            script = f"{kvctl} {arguments.replace('KEY', key)}"
            return scan._replace(label=f"`kvctl {arguments}`", script=script, lines=lines)

        time.sleep(SETTLE_S)
        held = subprocess.check_output(f"{kvctl} inspect --node n1", shell=True).count(b"\n")
        pairs = (
            [command("get KEY", 0), command("inspect KEY", REPLICAS)],
            [scan, command("inspect --node n1", held)],
        )
        return [row for pair in pairs for row in measure_rounds(pair, rounds, output)]


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.copies", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--keys", type=int, default=100_000, help="Number of keys.")
    parser.add_argument("--rounds", type=int, default=9, help="Number of runs of each command.")
    arguments = parser.parse_args()
    if min(arguments.keys, arguments.rounds) < 1:
        parser.error("--keys and --rounds must be positive")
    rows = compare(arguments.keys, arguments.rounds)
    print(*_HEADER, *rows, "", f"Hardware: {describe_machine()}.", sep="\n")


if __name__ == "__main__":
    main()
