"""A viewer of a narrated scenario on a terminal, who continues as soon as each page is complete."""

import re
from pathlib import Path

from kvctl.dashboard.widgets.narration_pane import CONTINUE_HINT, MORE_HINT
from tests.dashboard.end_to_end.terminal import Terminal

_COMPLETE_PAGE = re.compile(rf"(?s)steps? [\d-]+ of \d+\)\s+({CONTINUE_HINT}|{MORE_HINT} \(\d+).*")
"""It includes the page's text, because a question and its answer have the same title."""
_VERDICT = re.compile(r"\(verdict: \w+\)")


def watch_to_the_end(home: Path, *arguments: str) -> None:
    """Page through a scenario, quit at its verdict, and assert that it passed."""
    environment = {"KVCTL_HOME": str(home), "TMPDIR": str(home)}
    with Terminal(arguments, columns=80, rows=24, environment=environment) as terminal:
        last_page = page_to_the_verdict(terminal)
        verdict = terminal.text
        terminal.press("q")
        assert terminal.wait_for_exit() == 0, f"{last_page}\n{verdict}"
        assert "(verdict: holds)" in verdict


def page_to_the_verdict(terminal: Terminal) -> str:
    """Continue from each page until the verdict appears or the process exits. Return the last page.

    The deadline applies to each page, because the total time depends on the host's load. A partly
    drawn frame can pair the next step's number with the previous page's hint. The key is then
    ignored, so it is pressed again when that step completes.
    """

    def has_ended() -> bool:
        return bool(_VERDICT.search(terminal.text)) or terminal.process.poll() is not None

    def complete_step() -> str | None:
        page = _COMPLETE_PAGE.search(terminal.text)
        return page[0] if page else None

    last_page = ""
    while not has_ended():
        if step := complete_step():
            last_page = terminal.text
            terminal.press("n")
        terminal.until(lambda _, step=step: has_ended() or complete_step() != step)
    return last_page
