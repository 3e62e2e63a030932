"""Tests that keys, values, names and logs are displayed safely, whatever they contain."""

from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.text import Text
from textual.widgets import Input
from wcwidth import wcswidth

from kvctl.analysis.cluster_view.observation import (
    ConflictScan,
    KeyConflict,
    Observation,
    SiblingVersion,
)
from kvctl.analysis.merkle.merkle_diff import KeyDiff, LevelDiff, TreeLevel, TreePosition
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.dialogs.edit import EditDialog
from kvctl.dashboard.node_queries import LogLine
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.widgets.glyphs import LINE, SEPARATOR
from kvctl.dashboard.widgets.prompt import mask_undrawable
from kvctl.dashboard.widgets.sibling_panes import sibling_lines, summarize_value
from kvctl.dashboard.widgets.status_bar import COMMAND_IS_LONG, status_lines
from kvctl.dashboard.widgets.wrapped_text import escape_line
from kvctl.text.width import stabilize_width, truncate
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.hostile_text import KEYS, misrendered_lines
from tests.dashboard.pages.readers import merkle_lookups
from tests.unit.analysis.cluster_view.scripted_cluster import event, put_observation

SIZES = [(80, 24), (120, 35)]
CLOCK = (("n1", 1), ("n2", 1))
LEAF = TreePosition(("n1", "n2"), TreeLevel.KEYS, 3 * 64 + 17)
texts = st.lists(st.one_of(st.text(max_size=6), st.sampled_from(KEYS)), max_size=4).map("".join)


def conflict(key: str, *values: str | None) -> KeyConflict:
    versions = tuple(
        SiblingVersion((f"n{number}", 1), value) for number, value in enumerate(values, start=1)
    )
    return KeyConflict(key, CLOCK, versions)


def hostile_cluster() -> list[Observation]:
    observations = busy_cluster()
    for index, key in enumerate(KEYS):
        observations.append(put_observation(key, NOW_MS - 100 + index))
        observations.append(event("n1", 200 + index, "sibling_created", key=key, also=[key]))
    return observations


def hostile_lookups() -> FakeLookups:
    reader = FakeLookups(*(conflict(key, f"{key}\n{key}", key) for key in KEYS))
    reader.lines = [LogLine("n1", index, "", f"INFO {key}") for index, key in enumerate(KEYS)]
    diffs = tuple(KeyDiff(key, ("a", "b"), ("n1:1", None)) for key in KEYS)
    reader.levels = {**merkle_lookups().levels, LEAF: LevelDiff(LEAF, keys=diffs)}
    return reader


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("size", SIZES, ids=str)
def test_every_page_escapes_hostile_text(size: tuple[int, int]) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for key, name in PAGES.items():
            await dashboard.press(key)
            await dashboard.look_up()
            assert misrendered_lines(dashboard.lines, size[0]) == [], name
        await dashboard.press("5")
        await dashboard.look_up()
        assert r"line1\nline2" in dashboard.text
        assert misrendered_lines(dashboard.lines, size[0]) == []
        await dashboard.press("3")
        for key in KEYS:
            assert truncate(stabilize_width(key), 20, "") in dashboard.text
            await dashboard.press("down")
            assert misrendered_lines(dashboard.lines, size[0]) == []

    run_dashboard(scenario, *hostile_cluster(), size=size, reader=hostile_lookups())


def locate_key(dashboard: Dashboard, key: str) -> None:
    """Show a key's position and replicas on the overview page."""
    dashboard.app.action_show_page(OverviewPage.NAME)
    dashboard.app.query_one(OverviewPage).locate(key)


@pytest.mark.long
def test_key_location_dialogs_and_notices_escape_hostile_text() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        async def assert_renders_safely() -> None:
            await dashboard.settle()
            assert misrendered_lines(dashboard.lines, 80) == []

        app, cluster = dashboard.app, dashboard.cluster
        for number, key in enumerate(KEYS[:6]):  # One key of each kind.
            locate_key(dashboard, key)
            await assert_renders_safely()
            app.navigator.set_filter(key)
            await assert_renders_safely()
            app.navigator.set_filter("")
            app.show_status(key, "", key, ("put", key, key))
            await assert_renders_safely()
            app.action_walk()
            app.query_one("#prompt-input", Input).value = key
            await assert_renders_safely()
            await dashboard.press("escape", "3")
            values = (key, f"{key}\r\n{key}")
            await dashboard.observe(ConflictScan(NOW_MS + number, (conflict(key, *values),)))
            await dashboard.press("e")
            assert isinstance(app.screen, EditDialog)
            await assert_renders_safely()
            await dashboard.press("escape")
            cluster.error = UnavailableError(f"{key} is gone.", f"try {key}.")
            cluster.stored = {("n1", 1): b"", ("n2", 1): b""}
            await dashboard.press("t")
            assert isinstance(app.screen, ConfirmDialog)
            await assert_renders_safely()
            await dashboard.press("enter")
            await dashboard.until(lambda: "try " in dashboard.notice)
            await assert_renders_safely()

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))


def test_exports_have_no_control_characters_and_stay_in_their_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    inside = tmp_path / "inside"
    inside.mkdir()
    monkeypatch.chdir(inside)

    async def scenario(dashboard: Dashboard) -> None:
        view = msgspec.structs.replace(dashboard.app.view, cluster="x/../../outside")
        dashboard.app.monitor.replace(view)
        await dashboard.press("6", "E", "s")

    run_dashboard(scenario, *hostile_cluster())
    assert [path.name for path in tmp_path.iterdir()] == ["inside"]
    written = sorted(inside.iterdir())
    assert len(written) == 4
    for path in written:
        lines = path.read_text(encoding="utf-8").split("\n")
        assert [line for line in lines if not line.replace("\xa0", " ").isprintable()] == []


# ------------------------------------------------------------ Truncation by cell width


@pytest.mark.parametrize("height", range(4, 9))
def test_values_take_precedence_over_clocks_in_a_short_pane(height: int) -> None:
    lines = sibling_lines(conflict("cart", "bread", "milk"), 0, 78, height)
    assert len(lines) <= height
    assert "bread" in lines[-1].plain and "milk" in lines[-1].plain


def test_truncated_value_shows_its_size() -> None:
    long = conflict("long", "0" * 4000, "short")
    assert "more lines (3.9K total)" in sibling_lines(long, 0, 80, 12)[-1].plain
    assert summarize_value(long.versions[0]) == f"{'0' * 23}…3.9K"


@given(texts, st.lists(texts, min_size=2, max_size=3), st.integers(26, 130))
def test_sibling_lines_fit_the_width_and_lose_no_characters(
    key: str, values: list[str], width: int
) -> None:
    head, *rows = sibling_lines(conflict(key or "k", *values), 0, width, 10_000)
    assert escape_line(head) == head
    for row in rows:
        assert stabilize_width(row.plain) == row.plain
        assert wcswidth(row.plain) <= width
    rows = rows[rows[0].plain.startswith("common ancestor") :]
    fitting = len(rows[0].plain.split(SEPARATOR))
    column = (width - fitting + 1) // fitting
    rule = next(y for y, row in enumerate(rows) if row.plain.startswith(LINE * column))
    shown = "".join(_first_cells(row.plain, column) for row in rows[rule + 1 :])
    expected = "".join(stabilize_width(line) for line in values[0].split("\n"))
    assert shown.replace(" ", "") == expected.replace(" ", "")


def _first_cells(text: str, cells: int) -> str:
    """Return the prefix of a row that fits in the given number of cells."""
    end = next(
        (length for length in range(len(text) + 1) if wcswidth(text[:length]) > cells),
        len(text) + 1,
    )
    return text[: end - 1]


# ------------------------------------------------------------ Notices


@given(texts, texts, texts, st.integers(20, 120))
def test_notice_fits_and_shows_its_command_completely_or_not_at_all(
    sentence: str, hint: str, word: str, width: int
) -> None:
    command = f"kvctl get {stabilize_width(word)}"
    rendered = status_lines(sentence, "", hint, command, width=width)
    lines = [stabilize_width(line.plain) for line in rendered]
    named = [line for line in lines if f"[{command}]" in line or COMMAND_IS_LONG in line]
    assert misrendered_lines(named, max(width, wcswidth(COMMAND_IS_LONG))) == []
    assert named


@given(texts, st.lists(st.tuples(st.integers(0, 12), st.integers(0, 12)), max_size=3))
def test_escaping_preserves_style_spans(text: str, places: list[tuple[int, int]]) -> None:
    line = Text(text)
    text = line.plain  # Rich strips some control characters.
    for start, end in places:
        line.stylize("bold", start, end)
    shown = escape_line(line)
    for before, after in zip(line.spans, shown.spans, strict=True):
        assert stabilize_width(text)[after.start : after.end].endswith(
            stabilize_width(text)[
                len(stabilize_width(text[: before.start])) : len(
                    stabilize_width(text[: before.end])
                )
            ]
        )


@given(texts)
def test_masked_input_keeps_its_length_and_has_a_stable_width(text: str) -> None:
    shown = mask_undrawable(text)
    assert len(shown) == len(text)
    assert stabilize_width(f"locate key: {shown}") == f"locate key: {shown}"


@pytest.mark.parametrize("opening_key", ["ctrl+p", "colon"])
def test_typed_text_renders_safely_wherever_the_field_is_scrolled(opening_key: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press(opening_key)
        field = dashboard.app.focused
        for text in ("-1\u0301", "a" * 74, *"a" * 6, "rtl\u202eabc"):
            field.insert_text_at_cursor(text)
            await dashboard.settle()
            assert misrendered_lines(dashboard.lines, 80) == []
        assert field.value.count("a") >= 80
        # Textual's palette fails if the application exits in the middle of a search.
        app = dashboard.app
        await dashboard.until(lambda: all(worker.node is not app.screen for worker in app.workers))

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
