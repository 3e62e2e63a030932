"""Regenerate manual pages: `python -m tests.cluster.examples [PAGE...]` (default: all pages).

This updates the tables that are generated from the code and the output of the example commands.
Output that was abbreviated with `...` is kept as long as it still matches. To add an example, write
its command and put a `?` where the output goes.
"""

import sys
import tempfile
from pathlib import Path

from tests.cluster.examples.shown_commands import open_reader, shown_commands
from tests.unit.manual.generated import with_tables

ROOT = Path(__file__).parents[3]
README = "README"
PAGES = {README: ROOT / "README.md"} | {
    path.stem: path for path in sorted((ROOT / "kvctl/manual").rglob("*.md"))
}


def with_outputs(page: str) -> str:
    """Return the page with the current output of its commands."""
    lines = page.splitlines()
    examples = shown_commands(page)
    if not examples:
        return page
    printed = []
    with tempfile.TemporaryDirectory() as folder, open_reader(page, Path(folder)) as reader:
        for example in examples:
            text, code = reader.type(example)
            printed.append(text)
            print(f"  {example.command}: {code}")
    for example, text in reversed(list(zip(examples, printed, strict=True))):
        if example.output and not ("..." in example.output and example.matches(text)):
            lines[example.begin : example.end] = [
                f"{example.indentation}{line}".rstrip() for line in text.splitlines()
            ]
    return "\n".join(lines) + "\n"


def main() -> None:
    """Regenerate the pages named on the command line."""
    for name in sys.argv[1:] or PAGES:
        print(name)
        page = with_tables(PAGES[name])
        PAGES[name].write_text(with_outputs(page), encoding="utf-8")


if __name__ == "__main__":
    main()
