"""Write the pages anew: `python -m tests.cluster.examples [PAGE...]`, all if none is named.

Renews the tables that are made from the code, and what the commands print. An output that somebody
shortened with `...` stays as long as it is true. A new example needs only its command, and a `?` in
the place of the output.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import kvctl
from tests.cluster.examples.shown_commands import reader_of, shown_commands
from tests.unit.manual.generated import with_tables

ROOT = Path(__file__).parents[3]
README = "README"
PAGES = {README: ROOT / "README.md"} | {
    path.stem: path for path in sorted((ROOT / "kvctl/manual/topics").glob("*.md"))
}


def with_outputs(page: str, shared: kvctl.Cluster) -> str:
    """The page, with what its commands print now."""
    lines = page.splitlines()
    shown = shown_commands(page)
    printed = []
    with tempfile.TemporaryDirectory() as folder, reader_of(page, shared, Path(folder)) as reader:
        for one in shown:
            text, code = reader.type(one)
            printed.append(text)
            print(f"  {one.command}: {code}")
    for one, text in reversed(list(zip(shown, printed, strict=True))):
        if one.output and not ("..." in one.output and one.matches(text)):
            lines[one.begin : one.end] = [
                f"{one.indentation}{line}".rstrip() for line in text.splitlines()
            ]
    return "\n".join(lines) + "\n"


def main() -> None:
    """Write them."""
    with kvctl.Cluster(nodes=3) as shared:
        for name in sys.argv[1:] or PAGES:
            print(name)
            page = with_tables(PAGES[name].read_text(encoding="utf-8"))
            PAGES[name].write_text(with_outputs(page, shared), encoding="utf-8")


if __name__ == "__main__":
    main()
