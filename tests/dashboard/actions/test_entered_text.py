"""Tests that text is stored as it was typed or pasted, or else refused."""

import re
import shlex
from collections.abc import Callable, Iterator
from random import Random

import pytest
from textual._xterm_parser import XTermParser

from kvctl.dashboard.terminal_encoding import InputDecoder
from kvctl.dashboard.widgets.value_area import ValueArea
from tests.dashboard.actions.test_editing import open_editor
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.dashboard.pages.hostile_text import misrendered_lines

pytestmark = pytest.mark.ci

FRAGMENTS = (
    *("a", "temp", "n", " ", "\n", "\\", "#", "हिंदी", "中", "\u0301", "e\u0301\u0302\u0303\u0304"),
    *("\u2764\ufe0f", "👨\u200d👩\u200d👧", "🇮🇳", "👍🏽", "\u00a0", "\u200c", "\u3000", "\u2028"),
    *("'", '"', "$", "\\\n", '{"a":'),
)
ENTER, SAVE, UNDO, REDO, LEFT = "\r", "\x13", "\x1a", "\x19", "\x1b[D"


def texts(seed: int, count: int) -> Iterator[str]:
    random = Random(seed)
    for _ in range(count):
        yield "".join(random.choices(FRAGMENTS, k=random.randint(1, 7)))


def typed(text: str) -> str:
    return text.replace("\n", ENTER)


def pasted(text: str) -> str:
    return f"\x1b[200~{typed(text)}\x1b[201~"


def send(dashboard: Dashboard, data: str) -> None:
    """Deliver the events that Textual makes of a terminal's input."""
    for event in XTermParser().feed(InputDecoder("utf-8").decode(data.encode())):
        dashboard.app.post_message(event)


async def stored_by(dashboard: Dashboard, data: str) -> str | None:
    """Send input, and return the value that it writes, or None if it is refused."""
    dashboard.app.status.show("")
    send(dashboard, data)
    await dashboard.until(lambda: dashboard.notice and "in progress" not in dashboard.notice)
    return dashboard.cluster.calls.pop()[-1].decode() if dashboard.cluster.calls else None


@pytest.mark.parametrize("enter", [typed, pasted])
def test_the_editor_stores_any_text(enter: Callable[[str], str]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for number, text in enumerate(texts(1, 12)):
            await open_editor(dashboard, "", number)
            assert await stored_by(dashboard, enter(text * 2) + SAVE) == text * 2
            assert misrendered_lines(dashboard.lines, 120) == []

    run_dashboard(scenario, *busy_cluster())


def test_pasted_control_codes_are_text_and_not_keys() -> None:
    text = "a\x1b[31mred\x1b[0m\nq\0"

    async def scenario(dashboard: Dashboard) -> None:
        assert await stored_by(dashboard, f":put k {pasted(text)}{ENTER}") == text
        await open_editor(dashboard, "")
        assert await stored_by(dashboard, pasted(text) + SAVE) == text

    run_dashboard(scenario, *busy_cluster())


def test_the_prompt_stores_any_text_in_quotes() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for text in texts(2, 12):
            assert await stored_by(dashboard, f":put k '{pasted(text)}'{ENTER}") == text
            line = text.replace("\n", "")
            assert await stored_by(dashboard, f":put k {shlex.quote(line)}{ENTER}") == line

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.parametrize("quote", ["", "'", '"', "$'"])
def test_a_paste_arrives_exactly_at_any_place_in_an_argument(quote: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        random = Random(quote)
        for text in texts(6, 12):
            before, after = "ab"[: random.randint(0, 2)], "cd"[: random.randint(0, 2)]
            rest = f"{after}{quote[-1:]}{random.choice(['', ' --blind'])}"
            keys = f":put k {quote}{before}{rest}{LEFT * len(rest)}{pasted(text)}{ENTER}"
            assert await stored_by(dashboard, keys) == before + text + after

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.parametrize("seed", range(3))
def test_undo_and_redo_restore_edits_that_are_taller_than_the_editor(seed: int) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        random, states, current = Random(seed), [""], 0
        await open_editor(dashboard, "")
        for step in ("paste", "undo", *random.choices(("paste", "replace", "undo", "redo"), k=12)):
            if step == "undo":
                keys, current = UNDO, max(current - 1, 0)
            elif step == "redo":
                keys, current = REDO, min(current + 1, len(states) - 1)
            else:
                is_tall = current == 0 or random.random() < 0.5
                text = "\n".join(texts(random.randrange(100), 48 if is_tall else 2))
                area = dashboard.app.screen.query_one(ValueArea)
                if step == "replace":
                    area.select_all()
                else:
                    area.move_cursor(area.document.end)
                states[current + 1 :] = [states[current] * (step == "paste") + text]
                keys, current = pasted(text), current + 1
            send(dashboard, keys)
            await dashboard.settle()
            assert dashboard.app.screen.query_one(ValueArea).value == states[current], step
        send(dashboard, pasted("\n" * 48) + UNDO + "x")
        stored = await stored_by(dashboard, SAVE)
        assert stored is not None and stored.count("x") == 1, "the next character is kept"

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))


def test_the_prompt_stores_several_pasted_lines_as_one_value() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for first, second in zip(texts(3, 10), texts(4, 10), strict=True):
            text = f"{first}'\n\"{second}"
            assert await stored_by(dashboard, f":put k {pasted(text)}{ENTER}") == text

    run_dashboard(scenario, *busy_cluster())


def test_the_prompt_stores_an_unquoted_word_whole_or_refuses_it() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        was_stored = set()
        for text in texts(5, 20):
            word = text.replace(" ", "").replace("\n", "") or "a"
            if re.search(r"""\\[\\#${]|['"]""", word):  # This is deliberate quoting.
                continue
            stored = await stored_by(dashboard, f":put k {word}{ENTER}")
            may_refuse = "\\" in word or word.startswith("#")
            assert stored == word or (stored is None and may_refuse)
            was_stored.add(stored is not None)
        assert was_stored == {False, True}

    run_dashboard(scenario, *busy_cluster())
