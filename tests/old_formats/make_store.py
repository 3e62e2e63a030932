"""Create a test store with a released version of kvctl.

Usage: `KVCTL=.../kvctl python make_store.py VERSION.tar.xz`

Run this script after each release, and add the release to `stores.py`. Delete the previous store,
unless that release changed what is on disk.

The store is a kvctl home directory with one four-node cluster. All nodes are killed during a
network partition, leaving pending hints for the other side and one slow link. `expected.json` lists
the plain values. A store of format 8 also has a key of every other type, and a backup from before
the partition.
"""

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

EXPIRES_MS = 4_102_444_800_000
CONFIG = """partitions = 64
[quorum]
n = 3
r = 2
w = 2
[storage]
memtable_bytes = 4096
""" + "".join(f'[[nodes]]\nname = "n{number}"\n' for number in range(1, 5))


def main() -> None:
    """Archive a new store together with its expected contents."""
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder, "home")
        home.mkdir()
        try:
            expected = _populate(home)
        except BaseException:
            environment = {**os.environ, "KVCTL_HOME": str(home), "KVCTL_CLUSTER": "shop"}
            subprocess.run([os.environ["KVCTL"], "down", "--purge"], env=environment, check=False)
            raise
        (home / "expected.json").write_text(json.dumps(expected, sort_keys=True))
        with tarfile.open(sys.argv[1], "w:xz", preset=9) as archive:
            archive.add(home, "home", filter=_without_owner)


def _populate(home: Path) -> dict[str, list[str]]:
    """Write the test data and return the expected values by key (empty for a deleted key)."""

    def kvctl(*arguments: str, text: str = "", check: bool = True) -> bool:
        environment = {**os.environ, "KVCTL_HOME": str(home)}
        command = [os.environ["KVCTL"], *arguments]
        result = subprocess.run(command, env=environment, input=text, text=True, check=check)
        return result.returncode == 0

    config = home / "shop.toml"
    config.write_text(CONFIG)
    kvctl("up", "-c", "shop", "--config", str(config), "--linearizable", "lock:")
    expected = {f"product:{number:02}": [f"article {number} " * 8] for number in range(90)}
    lines = [json.dumps({"key": key, "value": values[0]}) for key, values in expected.items()]
    kvctl("load", text="\n".join(lines))
    for number in range(4):
        kvctl("put", f"gone:{number}", "soon deleted")
        expected[f"gone:{number}"] = []
    kvctl("del", "gone:0")
    kvctl("del", "gone:1")
    for value in ("apple", "pear"):
        kvctl("put", "cart", value, "--blind")
    expected["cart"] = ["apple", "pear"]
    kvctl("load", text=json.dumps({"key": "session", "value": "ann", "expires_ms": EXPIRES_MS}))
    kvctl("put", "lock:a", "ann", "--if-absent")
    kvctl("put", "lock:a", "ben", "--if-value", "ann")
    kvctl("incr", "visits", "--by", "10")
    kvctl("set", "add", "tags", "red", "green", "blue")
    kvctl("set", "rm", "tags", "green")
    kvctl("wait", "converged")
    kvctl("backup", str(home / "backup"))
    kvctl("config", "set", "r=1")
    kvctl("link", "n1>n2", "--delay", "2ms")
    kvctl("partition", "n1,n2", "n3,n4")
    for node, deleted_key in (("n1", "gone:2"), ("n3", "gone:3")):
        while not kvctl("put", f"{node}:0", node, "--via", node, check=False):
            pass  # Retry until this side detects that the other side is unreachable.
        kvctl("del", deleted_key, "--via", node)
        for number in range(4):
            kvctl("put", f"{node}:{number}", node, "--via", node)
            expected[f"{node}:{number}"] = [node]
        kvctl("incr", "visits", "--via", node)
        kvctl("put", "both", node, "--via", node)
        kvctl("put", "product:00", f"sold out at {node}", "--via", node)
    expected["both"] = ["n1", "n3"]
    expected["product:00"] = ["sold out at n1", "sold out at n3"]
    kvctl("kill", "n1", "n2", "n3", "n4")
    return expected


def _without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


if __name__ == "__main__":
    main()
