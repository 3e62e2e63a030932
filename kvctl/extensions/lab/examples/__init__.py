"""Bundled lab scripts, each of which demonstrates one mechanism of the store.

The first line of a script is its summary, and the lab shows the other comments as narration.
"""

from pathlib import Path

FOLDER = Path(__file__).parent
INTRO = "intro"
"""The example for a first visit, which leads to the first puzzle."""
EXAMPLES = (INTRO, *sorted({path.stem for path in FOLDER.glob("*.lab")} - {INTRO}))


def example_text(name: str) -> str:
    """Return the source of the named example."""
    return (FOLDER / f"{name}.lab").read_text(encoding="utf-8")


def example_summary(name: str) -> str:
    """Return the one-line summary of the named example."""
    return example_text(name).partition("\n")[0].lstrip("# ")
