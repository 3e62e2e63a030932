"""Write a store as a released version left it: `KVCTL=.../kvctl python make_store.py FILE.tar.xz`.

Run once for each data format, with a version that wrote it. The store is a home with one cluster of
four nodes, all killed under a partition, with hints for the other side and a link that is slow;
`expected.json` has what was acknowledged.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

CONFIG = """partitions = 64
[quorum]
n = 3
r = 2
w = 2
[storage]
memtable_bytes = 4096
""" + "".join(f'[[nodes]]\nname = "n{number}"\n' for number in range(1, 5))


def main() -> None:
    """Write the store, and what belongs in it."""
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder, "home")
        home.mkdir()
        expected = _fill(home)
        (home / "expected.json").write_text(json.dumps(expected, sort_keys=True))
        with tarfile.open(sys.argv[1], "w:xz", preset=9) as archive:
            archive.add(home, "home", filter=_without_owner)


def _fill(home: Path) -> dict[str, list[str]]:
    """Values by key; none for a deleted one."""

    def kvctl(*arguments: str, text: str = "", check: bool = True) -> bool:
        environment = {**os.environ, "KVCTL_HOME": str(home)}
        line = [os.environ["KVCTL"], *arguments]
        done = subprocess.run(line, env=environment, input=text, text=True, check=check)
        return done.returncode == 0

    config = home / "shop.toml"
    config.write_text(CONFIG)
    kvctl("up", "-c", "shop", "--config", str(config))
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
    kvctl("wait", "converged")
    kvctl("config", "set", "r=1")
    kvctl("link", "n1>n2", "--delay", "2ms")
    kvctl("partition", "n1,n2", "n3,n4")
    for node, gone in (("n1", "gone:2"), ("n3", "gone:3")):
        while not kvctl("put", f"{node}:0", node, "--via", node, check=False):
            pass  # until this side knows that the other one is away
        kvctl("del", gone, "--via", node)
        for number in range(4):
            kvctl("put", f"{node}:{number}", node, "--via", node)
            expected[f"{node}:{number}"] = [node]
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
