"""The pages of the manual as they are written, for all who show a part of one."""

from __future__ import annotations

import re
from pathlib import Path

_TOPICS = Path(__file__).parent / "topics"
_COMMENT = re.compile(r"^<!-- .+ -->\n+", re.MULTILINE)
"""Around a table that is made from the code."""


def page_files() -> dict[str, Path]:
    """Name of each topic → its file, in the order of the names."""
    return {file.stem: file for file in sorted(_TOPICS.glob("*.md"), key=lambda file: file.stem)}


def page_text(name: str) -> str:
    """A topic, without what only whoever writes the page needs."""
    return _COMMENT.sub("", page_files()[name].read_text(encoding="utf-8"))


def section(topic: str, heading: str) -> str:
    """What a topic says below a heading of the third rank, as one paragraph."""
    text = page_text(topic).partition(f"\n### {heading}\n")[2].partition("\n#")[0]
    return " ".join(text.split())


def exit_code_meaning(code: int | str) -> str:
    """A sentence; "" if kvctl has no such exit code."""
    meaning = re.search(rf"^\| {code} \| (.+) \|$", page_text("exit-codes"), re.MULTILINE)
    return meaning[1] if meaning else ""
