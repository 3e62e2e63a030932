"""The text of the help: the keys of a page, how to read it, and what all pages have in common."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import islice

from rich.text import Text

from kvctl.analysis.explain import Explanation
from kvctl.analysis.model.state import Condition
from kvctl.dashboard.actions.commands import USAGES
from kvctl.dashboard.keymap import GLOBAL_KEYS
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.glyphs import ANSWERED, AWAY, DIM, OK, UNANSWERED, state_text
from kvctl.dashboard.widgets.key_names import Key, linked

OTHER_KEYS = (
    Key("ctrl+p", "open the command palette"),
    Key("O", "reverse the sort order (or click a column heading)"),
    Key("tab", "focus the next panel"),
    Key("ctrl+z", "suspend the dashboard (run `fg` to resume)"),
    Key("left/right", "seek during a replay (space pauses)"),
    Key("< >", "decrease or increase the replay speed"),
)
EXPLAINED_MAX = 3
"""Questions that the help answers; a cluster that is cut in two raises many."""
_SENTENCES = re.compile(r"(?<=\.) (?=[A-Z])")


def explanations_of(page: Page, scene: Scene) -> Sequence[Explanation]:
    """The questions that a page raises now, with their answers."""
    told = (one for one in page.explanations(scene) if one is not None)
    return list(islice(told, EXPLAINED_MAX))


def help_text(
    page: Page,
    explained: Iterable[Explanation] = (),
    *,
    can_act: bool = True,
    pages: Iterable[Key] = (),
    commands: Iterable[tuple[str, str]] = USAGES,
) -> Text:
    """Help for a page: its keys, the questions that the picture raises now, how to read it, then
    what is the same on all pages. A click on a key presses it.

    `can_act`: whether keys that change the cluster do so, and are listed. `pages`: their keys.
    `commands`: what can be typed: (usage, summary)."""
    text = Text()
    text.append(page.NAME, "bold").append(f": {page.SUMMARY}\n\n")
    _add_keys(text, [key for key in page.KEYS if can_act or not key.acts])
    for question, sentences in explained:
        _add_heading(text, question)
        text.append("\n".join(sentences) + "\n")
    _add_heading(text, "About this page")
    told = Text("\n".join(_SENTENCES.split(page.HELP)) + "\n")
    told.highlight_regex(r"\b[A-Z]{3,}\b", "bold")
    text.append_text(told)
    _add_heading(text, "Legend")
    text.append("  " + "  ".join(map(state_text, Condition)) + "\n")
    text.append(f"  {ANSWERED} counted toward quorum  {UNANSWERED} contacted, not counted")
    text.append(f"  {AWAY} unreachable\n")
    text.append("  replay bar (click to seek):  + topology change  ! new conflict\n")
    _add_heading(text, "Global keys")
    own = {key.name for key in page.KEYS}
    everywhere = [key for key in GLOBAL_KEYS if key.name not in own]
    _add_keys(text, [key for key in everywhere if can_act or not key.acts])
    _add_keys(text, [*pages, *OTHER_KEYS])
    _add_heading(text, "Commands (press : to enter one)")
    for usage, summary in commands:
        text.append(f"  {usage:<34} ").append(f"{summary}\n", DIM)
    text.right_crop(1)
    return text


def _add_keys(text: Text, keys: Iterable[Key]) -> None:
    for key, what, *_ in keys:
        text.append("  ")
        text.append_text(linked((key, " " * (10 - len(key)) + what), action="screen.dismiss"))
        text.append("\n")


def _add_heading(text: Text, heading: str) -> None:
    text.append(f"\n{heading}\n", f"bold {OK}")
