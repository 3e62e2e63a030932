"""Compare `kvctl batch` with the Python client and with shell loops.

    python -m tests.benchmarks.batch [--commands 5000] [--rounds 3]

Every method runs the same puts, gets and deletes, one at a time, on three nodes, and must print the
same values. The client's time excludes starting Python, whereas that of `batch` includes it. The
methods' order is reversed in every other round. The benchmark requires etcd, etcdctl and an idle
machine. It prints a table, and its progress on stderr.
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from kvctl import Cluster
from tests.benchmarks.report import describe_machine
from tests.cluster.check.external_stores import etcd_cluster

NODES = 3
KVCTL_LOOP_COMMANDS = 50
"""The length of the loop over `kvctl`, which only has to show the cost of one command."""
SLOW_LINK_KEYS = 200
SLOW_LINK_DELAY = "50ms"
KVCTL = shlex.quote(str(Path(sys.executable).with_name("kvctl")))
_KVCTL_LOOP = f"while read -r line; do {KVCTL} $line; echo; done"
_ETCDCTL_LOOP = """
while read -r name operands; do
  if [ "$name" = get ]; then etcdctl get --print-value-only $operands
  else etcdctl "$name" $operands >/dev/null; fi
done
"""


class Step(NamedTuple):
    """A command, with the value that it writes or must read."""

    name: str
    key: str
    value: str = ""

    @property
    def line(self) -> str:
        return f"{self.name} -- {self.key} {self.value if self.name == 'put' else ''}\n"


class Method(NamedTuple):
    """A way to run steps, which returns the values that it has read."""

    label: str
    run: Callable[[Sequence[Step]], list[str]]
    steps: Sequence[Step]


def mixed_steps(count: int) -> list[Step]:
    """Return 40% puts, 40% gets and 20% deletes, with values of 100 bytes."""
    steps: list[Step] = []
    while len(steps) < count:
        key = f"key:{len(steps)}"
        for value in (key.ljust(100, "a"), key.ljust(100, "b")):
            steps += [Step("put", key, value), Step("get", key, value)]
        steps.append(Step("del", key))
    return steps[:count]


def run_client(cluster: Cluster, steps: Sequence[Step]) -> list[str]:
    values = []
    with cluster.client() as client:
        for name, key, value in steps:
            if name == "put":
                client.put(key, value)
            elif name == "get":
                values.append((client.get(key).value or b"").decode())
            else:
                client.delete(key)
    return values


def run_shell(script: str, steps: Sequence[Step] = ()) -> list[str]:
    lines = "".join(step.line for step in steps)
    return subprocess.check_output(["bash", "-ec", script], input=lines, text=True).split()


def measure(methods: Sequence[Method], rounds: int) -> list[float]:
    """Return the median time of each method in seconds."""
    times_s: dict[str, list[float]] = {method.label: [] for method in methods}
    for number in range(rounds):
        for label, run, steps in reversed(methods) if number % 2 else methods:
            started_s = time.monotonic()
            values = run(steps)
            times_s[label].append(time.monotonic() - started_s)
            if values != [step.value for step in steps if step.name == "get"]:
                sys.exit(f"{label} read the wrong values")
            print(f"{label}: {times_s[label][-1]:.2f} s", file=sys.stderr)
    return [median(samples) for samples in times_s.values()]


def compare(cluster: Cluster, steps: Sequence[Step], rounds: int) -> None:
    methods = [
        Method("Python client", partial(run_client, cluster), steps),
        Method("`kvctl batch`", partial(run_shell, f"{KVCTL} batch"), steps),
        Method("Loop over `etcdctl`", partial(run_shell, _ETCDCTL_LOOP), steps),
        Method("Loop over `kvctl`", partial(run_shell, _KVCTL_LOOP), steps[:KVCTL_LOOP_COMMANDS]),
    ]
    times_s = measure(methods, rounds)
    print("| Method | Commands | Time (s) | Per command (ms) |\n| --- | --- | --- | --- |")
    for method, time_s in zip(methods, times_s, strict=True):
        count = len(method.steps)
        print(f"| {method.label} | {count:,} | {time_s:.2f} | {1000 * time_s / count:.2f} |")
    client_s, batch_s, etcdctl_s, _ = times_s
    print(f"\n`batch` relative to the Python client: {batch_s / client_s:.2f}")
    print(f"`batch` relative to the loop over `etcdctl`: {batch_s / etcdctl_s:.3f}")


def measure_slow_link(cluster: Cluster, rounds: int) -> None:
    reads = [Step("get", f"slow:{number}", str(number)) for number in range(SLOW_LINK_KEYS)]
    run_client(cluster, [step._replace(name="put") for step in reads])
    run_shell(f"{KVCTL} link 'client>*' --delay {SLOW_LINK_DELAY}")
    script = f"{KVCTL} get {' '.join(step.key for step in reads)} | cut -f2"
    label = f"`get` of {SLOW_LINK_KEYS} keys with {SLOW_LINK_DELAY} on the client's link"
    (time_s,) = measure([Method(label, partial(run_shell, script), reads)], rounds)
    print(f"{label}: {time_s:.2f} s")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--commands", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    if min(arguments.commands, arguments.rounds) < 1:
        parser.error("--commands and --rounds must be positive")
    for program in ("etcd", "etcdctl"):
        if not shutil.which(program):
            parser.error(f"{program} is not installed")
    print(f"{describe_machine()}\n")
    with (
        TemporaryDirectory(prefix="kvctl-bench-") as directory,
        etcd_cluster(Path(directory) / "etcd", NODES) as url,
        Cluster(nodes=NODES, durability="fsync") as cluster,
    ):
        os.environ.update(
            KVCTL_HOME=str(cluster.home),
            KVCTL_CLUSTER=cluster.name,
            ETCDCTL_API="3",
            ETCDCTL_ENDPOINTS=url.removeprefix("etcd://").partition(",")[0],
        )
        compare(cluster, mixed_steps(arguments.commands), arguments.rounds)
        measure_slow_link(cluster, arguments.rounds)


if __name__ == "__main__":
    main()
