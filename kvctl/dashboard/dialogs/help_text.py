"""The contents of the help dialog: the symbols, the keys, explanations and the commands."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import islice

from rich.text import Text

from kvctl.dashboard.actions.commands import USAGES
from kvctl.dashboard.keymap import GLOBAL_KEYS, REPLAY_KEYS
from kvctl.dashboard.model.explanations import Explanation
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import DIM, OK
from kvctl.dashboard.widgets.key_hints import Key, key_hints, link_advice

OTHER_KEYS = (
    Key("O", "", about="Reverse the sort order (or click a column heading)."),
    Key("tab", "", about="Move the focus to the next panel."),
    Key("ctrl+p", "", about="Search all pages and commands."),
    Key("ctrl+z", "", about="Suspend the dashboard. Run `fg` to resume it."),
)
KEY_WIDTH = 10
GRID_COLUMNS, GRID_CELL_WIDTH = 4, 17
_HEADING_STYLE = f"bold {OK}"
_CLOSE_WITH = "screen.dismiss"
EXPLAINED_MAX = 3
"""The maximum number of explanations, since a partitioned cluster would produce many."""
_SENTENCES = re.compile(r"(?<=\.) (?=[A-Z])")


def collect_explanations(page: Page, context: RenderContext) -> Sequence[Explanation]:
    """Return the first few explanations that apply to what `page` currently shows."""
    explanations = (item for item in page.explanations(context) if item is not None)
    return list(islice(explanations, EXPLAINED_MAX))


def help_text(
    page: Page,
    explanations: Sequence[Explanation] = (),
    *,
    symbols: Sequence[Text] = (),
    can_act: bool = True,
    pages: Iterable[Key] = (),
    commands: Iterable[tuple[str, str]] = USAGES,
) -> Text:
    """Build the help for `page`, followed by the help common to all pages.

    Clicking a key or a command in the text runs it. Keys that change the cluster are listed only if
    `can_act` is true. `pages` lists the keys that switch pages, and `commands` the (usage, summary)
    pairs. The text starts with `symbols`, and with the explanations that say how to end an outage.
    """
    page_keys = [key for key in page.KEYS if can_act or not key.modifies_cluster]
    overridden = {key.name for key in page.KEYS}
    global_keys = [
        key
        for key in GLOBAL_KEYS
        if key.name not in overridden and (can_act or not key.modifies_cluster)
    ]
    cluster_keys = [key for key in global_keys if key.modifies_cluster]
    view_keys = [key for key in global_keys if not key.modifies_cluster]
    text = Text.assemble(("Symbols\n", _HEADING_STYLE))
    for line in symbols:
        text.append_text(line).append("\n")
    _add_explanations(text, [item for item in explanations if item.has_advice])
    _add_heading(text, "Keys")
    text.append_text(_key_grid([*page_keys, *cluster_keys, *view_keys]))
    _add_explanations(text, [item for item in explanations if not item.has_advice])
    _add_keys(text, "Keys on this page", page_keys)
    _add_keys(text, "Change the cluster", cluster_keys)
    _add_keys(text, "Navigate", [*view_keys, *OTHER_KEYS])
    text.append("  To copy text or table rows, drag over them and press Ctrl-C.\n")
    _add_keys(text, "Pages", list(pages))
    _add_heading(text, "About this page")
    text.append(page.NAME, "bold").append(f": {page.SUMMARY}\n")
    page_help = Text("\n".join(_SENTENCES.split(page.HELP)) + "\n")
    page_help.highlight_regex(r"\b[A-Z]{3,}\b", "bold")
    text.append_text(page_help)
    _add_keys(text, "Replay", REPLAY_KEYS)
    text.append("  The marks on the replay bar, which you can click to seek:\n")
    text.append("  ╳ fault  ○ outage  ● recovery  + topology change  ! new conflict\n")
    _add_heading(text, "Commands (press : to enter one)")
    for usage, summary in commands:
        text.append(f"  {usage:<34} ").append(f"{summary}\n", DIM)
    text.right_crop(1)
    return text


def _add_explanations(text: Text, explanations: Iterable[Explanation]) -> None:
    for question, sentences, has_advice in explanations:
        _add_heading(text, question)
        answer = "\n".join(sentences) + "\n"
        text.append_text(link_advice(answer, action=_CLOSE_WITH) if has_advice else Text(answer))


def _key_grid(keys: Sequence[Key]) -> Text:
    """List the keys by their short labels, so that they take only a few lines."""
    text, row = Text(), Text()
    for key in keys:
        hint = key_hints((key.name, key.label), action=_CLOSE_WITH)
        if row.cell_len + hint.cell_len > GRID_COLUMNS * GRID_CELL_WIDTH:
            text.append_text(row).append("\n")
            row = Text()
        row.append_text(hint).pad_right(GRID_CELL_WIDTH - hint.cell_len % GRID_CELL_WIDTH)
    return text.append_text(row).append("\n")


def _add_keys(text: Text, heading: str, keys: Sequence[Key]) -> None:
    """Add a section that explains `keys`, unless there are none."""
    if keys:
        _add_heading(text, heading)
    for key in keys:
        about = " " * (KEY_WIDTH - len(key.name)) + (key.about or key.label)
        text.append("  ")
        text.append_text(key_hints((key.name, about), action=_CLOSE_WITH))
        text.append("\n")


def _add_heading(text: Text, heading: str) -> None:
    text.append(f"\n{heading}\n", _HEADING_STYLE)
