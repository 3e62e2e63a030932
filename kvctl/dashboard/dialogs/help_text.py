"""The contents of the help dialog: what the page shows, its keys, and the commands."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice

from rich.text import Text

from kvctl.dashboard.keymap import GLOBAL_KEYS
from kvctl.dashboard.model.explanations import Explanation
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import DIM, OK
from kvctl.dashboard.widgets.key_hints import Key, key_hints, link_advice

OTHER_KEYS = (
    Key("O", "", about="Reverse the sort order (or click a column heading)."),
    Key("tab", "", about="Move the focus to the next panel."),
    Key("ctrl+p", "", about="Search all pages and commands."),
)
TERMINAL_KEYS = (
    Key("ctrl+c", "", about="Copy the text or rows that you have dragged over, or quit."),
    Key("ctrl+z", "", about="Suspend the dashboard. Run `fg` to resume it."),
)
BROWSER_KEYS = (
    Key("ctrl+c", "", about="Copy the text or rows that you have dragged over."),
    Key("ctrl+v", "", about="Paste into the prompt or the editor (Cmd+V on macOS)."),
    Key("ctrl+r", "", about="Reload the page, as F5 does. This starts a new session."),
    Key("ctrl+w", "", about="Close the tab, even in a text field, which ends the session."),
    Key("ctrl+f", "", about="Page down in a table. To search the rows, press /."),
)
"""The keys whose meaning in a browser differs from that in a terminal, or on other pages."""
KEY_WIDTH = 10
INTRODUCTION_SENTENCES = 2
"""How much of a page's description comes before its symbols and keys."""
_HEADING_STYLE = f"bold {OK}"
_PAGE_KEYS = "Keys on this page"
_CLOSE_WITH = "screen.dismiss"
EXPLAINED_MAX = 3
"""The maximum number of explanations, since a partitioned cluster would produce many."""
_SENTENCES = re.compile(r"(?<=\.) (?=[A-Z])")


def collect_explanations(page: Page, context: RenderContext) -> Sequence[Explanation]:
    """Return the first few explanations that apply to what `page` currently shows."""
    explanations = (item for item in page.explanations(context) if item is not None)
    return [_adapt(item, context.shell) for item in islice(explanations, EXPLAINED_MAX)]


def _adapt(explanation: Explanation, shell: ShellCommands) -> Explanation:
    if not explanation.has_shell_advice:
        return explanation
    sentences = filter(None, map(shell.advice, explanation.sentences))
    return explanation._replace(sentences=tuple(sentences))


def help_text(
    page: Page,
    explanations: Sequence[Explanation] = (),
    *,
    shell: ShellCommands,
    symbols: Sequence[Text] = (),
    is_offered: Callable[[Key], bool] = lambda key: True,
    playback: Sequence[Key] = (),
    is_web: bool = False,
    pages: Iterable[Key] = (),
    commands: Iterable[tuple[str, str]] = (),
) -> Text:
    """Build the help for `page`, followed by the help common to all pages.

    Clicking a key or a command in the text runs it. `pages` lists the keys that switch pages, and
    `commands` the (usage, summary) pairs. `playback` has the keys of a replay or a frozen display.
    Advice on how to end an outage comes before the keys.
    """
    sentences = _SENTENCES.split(shell.prose(page.HELP))
    text = Text.assemble(("About this page\n", _HEADING_STYLE))
    text.append(page.NAME, "bold").append(f": {page.SUMMARY}\n")
    _add_sentences(text, sentences[:INTRODUCTION_SENTENCES])
    _add_explanations(text, [item for item in explanations if item.has_advice])
    _add_heading(text, "Symbols")
    for line in symbols:
        text.append_text(line).append("\n")
    if playback:
        text.append("replay bar ", "bold")
        text.append("╳ fault  ○ outage  ● recovery  + topology change  ! new conflict\n")
    for heading, keys in _key_sections(page, pages, playback, is_web=is_web):
        _add_keys(text, heading, list(filter(is_offered, keys)))
        if heading == _PAGE_KEYS:
            _add_explanations(text, [item for item in explanations if not item.has_advice])
    if details := sentences[INTRODUCTION_SENTENCES:]:
        _add_heading(text, "Details")
        _add_sentences(text, details)
    _add_heading(text, "Commands (press : to enter one)")
    for usage, summary in commands:
        text.append(f"  {usage:<34} ").append(f"{summary}\n", DIM)
    text.right_crop(1)
    return text


def _add_explanations(text: Text, explanations: Iterable[Explanation]) -> None:
    for question, sentences, has_advice, _ in explanations:
        _add_heading(text, question)
        answer = "\n".join(sentences) + "\n"
        text.append_text(link_advice(answer, action=_CLOSE_WITH) if has_advice else Text(answer))


def _add_sentences(text: Text, sentences: Sequence[str]) -> None:
    lines = Text("\n".join(sentences) + "\n")
    lines.highlight_regex(r"\b[A-Z]{3,}\b", "bold")
    text.append_text(lines)


def _key_sections(
    page: Page, pages: Iterable[Key], playback: Sequence[Key], *, is_web: bool
) -> Iterator[tuple[str, list[Key]]]:
    """Yield each heading with its keys. A key appears only with the meaning that has priority."""
    sections = {
        "Replay": playback,
        _PAGE_KEYS: page.KEYS,
        "Change the cluster": [key for key in GLOBAL_KEYS if key.modifies_cluster],
        "Navigate": (*GLOBAL_KEYS, *OTHER_KEYS, *(() if is_web else TERMINAL_KEYS)),
        "Browser": BROWSER_KEYS if is_web else (),
        "Pages": tuple(pages),
    }
    listed = set[str]()
    for heading, keys in sections.items():
        yield heading, [key for key in keys if key.name not in listed]
        listed.update(key.name for key in keys)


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
