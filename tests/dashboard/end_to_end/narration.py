"""A viewer of a narrated scenario on a terminal, who continues as soon as each page is complete."""

from __future__ import annotations

import re
from pathlib import Path

from kvctl.dashboard.widgets.narration_pane import CONTINUE_HINT
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.demos import DEMO_TIMEOUT_S

_COMPLETE_PAGE = re.compile(rf"step (\d+) of \d+\)\s+{CONTINUE_HINT}")


def watch_to_the_end(home: Path, *arguments: str) -> None:
    """Page through a scenario, quit at its verdict, and assert that it passed."""
    environment = {"KVCTL_HOME": str(home), "TMPDIR": str(home)}
    with Terminal(arguments, columns=80, rows=24, environment=environment) as terminal:
        seen, last_page = set(), ""

        def has_ended(text: str) -> bool:
            nonlocal last_page
            if (page := _COMPLETE_PAGE.search(text)) and page[1] not in seen:
                seen.add(page[1])
                last_page = text
                terminal.press("n")
            return "(verdict: " in text or terminal.process.poll() is not None

        terminal.until(has_ended, within_s=DEMO_TIMEOUT_S)
        verdict = terminal.text
        terminal.press("q")
        assert terminal.wait_for_exit() == 0, f"{last_page}\n{verdict}"
        assert "(verdict: holds)" in verdict
