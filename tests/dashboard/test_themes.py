"""Tests that text is readable, and that meaningful colors differ, in every theme."""

import re
from itertools import combinations, pairwise
from math import dist
from pathlib import Path

import pytest
from rich.color import Color as TerminalColor
from rich.color import ColorSystem
from rich.segment import Segment
from rich.style import Style
from rich.terminal_theme import TerminalTheme
from textual.color import Color, rgb_to_lab

import kvctl
from kvctl.dashboard.themes import TRANSLATIONS, theme_filters
from kvctl.dashboard.widgets import glyphs
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.terminal.tty import check_terminal
from kvctl_node.errors import InvalidRequestError
from tests.dashboard.dashboard_pilot import Dashboard, run_app, run_dashboard
from tests.dashboard.pages.readers import CART, DELETED_USER, merkle_lookups
from tests.dashboard.pages.test_faults_shown import PARTITION
from tests.dashboard.test_dashboard_screens import degraded_cluster

Rgb = tuple[float, ...]
_XTERM = [
    Color.parse(f"#{color}").rgb
    for colors in (
        "000000 cd0000 00cd00 cdcd00 0000ee cd00cd 00cdcd e5e5e5",
        "7f7f7f ff0000 00ff00 ffff00 5c5cff ff00ff 00ffff ffffff",
    )
    for color in colors.split()
]
XTERM = TerminalTheme(_XTERM[0], _XTERM[7], _XTERM[:8], _XTERM[8:])
VISIONS = {
    "normal": ((1, 0, 0), (0, 1, 0), (0, 0, 1)),
    "protanopia": ((0.152, 1.053, -0.205), (0.115, 0.786, 0.099), (-0.004, -0.048, 1.052)),
    "deuteranopia": ((0.367, 0.861, -0.228), (0.280, 0.673, 0.047), (-0.012, 0.043, 0.969)),
}
"""Matrices on linear RGB, from Machado, Oliveira and Fernandes (2009), at full severity."""
DRAWING = re.compile(r"[\s\u2500-\u259f\u2800-\u28ff]*")
"""Lines, blocks and plots, which are not text."""


def linear_rgb(color: TerminalColor, system: ColorSystem) -> Rgb:
    channels = color.downgrade(system).get_truecolor(XTERM).normalized
    return tuple(c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in channels)


def weigh(weights: Rgb, color: Rgb) -> float:
    return sum(weight * channel for weight, channel in zip(weights, color, strict=True))


def contrast(style: Style, system: ColorSystem) -> float:
    """Return the WCAG contrast ratio of a style's two colors."""
    colors = (linear_rgb(color, system) for color in (style.color, style.bgcolor))
    darker, lighter = sorted(weigh((0.2126, 0.7152, 0.0722), color) for color in colors)
    return (lighter + 0.05) / (darker + 0.05)


def distance(first: Rgb, second: Rgb) -> float:
    """Return the CIE76 difference of two colors, for the vision in which they differ least."""

    def seen(color: Rgb, matrix: tuple[Rgb, ...]) -> Rgb:
        rgb = (min(1, max(0, weigh(row, color))) for row in matrix)
        encoded = (12.92 * c if c <= 0.0031308 else 1.055 * c ** (1 / 2.4) - 0.055 for c in rgb)
        return rgb_to_lab(Color(*(round(255 * c) for c in encoded)))

    return min(dist(seen(first, matrix), seen(second, matrix)) for matrix in VISIONS.values())


@pytest.mark.parametrize(
    "system", [ColorSystem.TRUECOLOR, ColorSystem.EIGHT_BIT, ColorSystem.STANDARD], ids=repr
)
@pytest.mark.parametrize("theme", ["dark", "light"])
def test_meaningful_colors_differ_with_red_green_color_blindness(
    theme: str, system: ColorSystem
) -> None:
    def drawn(color: str) -> Rgb:
        segments = [Segment("x", Style(color=color))]
        is_limited = system is ColorSystem.STANDARD
        for line_filter in theme_filters(is_dark=theme == "dark", has_16_colors=is_limited):
            segments = line_filter.apply(segments, Color(0, 0, 0))
        return linear_rgb(segments[0].style.color, system)

    rim = (glyphs.RIM_OK, glyphs.RIM_DEGRADED, glyphs.RIM_NO_QUORUM, glyphs.MARK)
    groups = [
        (25, [(glyphs.OK, glyphs.BAD), glyphs.SIDE_COLORS[:2]]),
        (20, combinations((glyphs.OK, glyphs.WARN, glyphs.BAD), 2)),
        (20, combinations(rim, 2) if system is ColorSystem.TRUECOLOR else pairwise(rim)),
        (15, [(glyphs.DIM, state) for state in (glyphs.OK, glyphs.WARN, glyphs.BAD)]),
        (15, pairwise(glyphs.NODE_COLORS[:6])),
    ]
    if system is ColorSystem.TRUECOLOR:
        groups += [(15, combinations(glyphs.SIDE_COLORS, 2))]
        groups += [(15, combinations(glyphs.NODE_COLORS[:6], 2))]
        groups += [(15, pairwise(glyphs.NODE_COLORS))]
    too_close = [
        (first, second, round(difference))
        for minimum, pairs in groups
        for first, second in pairs
        if (difference := distance(drawn(first), drawn(second))) < minimum
    ]
    assert not too_close


def unreadable_text(dashboard: Dashboard, system: ColorSystem) -> list[tuple[str, float]]:
    """Return the text below WCAG's contrast ratio of 4.5, or of 3 for bold text.

    The page behind a dialog is dimmed on purpose. With 16 colors, the only gray reaches 4.
    """
    screen = dashboard.app.screen
    region = screen.children[0].region if screen.is_modal else screen.region
    minimum = 4 if system is ColorSystem.STANDARD else 4.5
    return [
        (text, round(ratio, 1))
        for strip in screen._compositor.render_strips()[region.y : region.bottom]
        for text, style, _ in strip.crop(region.x, region.right)
        if not DRAWING.fullmatch(text)
        and (ratio := contrast(style, system)) < (3 if style.bold else minimum)
    ]


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("system", [ColorSystem.TRUECOLOR, ColorSystem.STANDARD], ids=repr)
def test_all_text_contrasts_with_its_background_in_both_themes(
    system: ColorSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setattr("textual.constants.COLOR_SYSTEM", system.name.lower())
    unreadable, backgrounds = {}, set()

    async def visit(dashboard: Dashboard, *steps: str) -> None:
        for theme in ("first", "second"):
            backgrounds.add(dashboard.style_of("help").bgcolor)
            for keys in steps:
                await dashboard.press(*keys.split())
                await dashboard.look_up()
                if found := unreadable_text(dashboard, system):
                    unreadable[theme, keys] = found
            await dashboard.press("i")

    async def scenario(dashboard: Dashboard) -> None:
        await visit(dashboard, *"351X", "escape enter", "escape question_mark", "escape")

    async def lab_scenario(lab: Dashboard) -> None:
        for step in ("put cart apples", "crash n3"):
            lab.app.steps.take(step)
        await visit(lab, "9")

    run_dashboard(scenario, *degraded_cluster(), *PARTITION, reader=merkle_lookups(CART))
    monkeypatch.setenv("KVCTL_THEME", "light")
    lab = LabApp(Run(), paints_per_s=0)
    assert not lab.current_theme.dark
    run_app(lab_scenario, lab)
    assert not unreadable
    assert len(backgrounds) == 2


def drawn_styles(dashboard: Dashboard) -> dict[tuple[int, int], tuple[str, Style]]:
    """Return each character of the topmost screen with its visible attributes, by position."""
    cells = {}
    for y, strip in enumerate(dashboard.app.screen._compositor.render_strips()):
        characters = [(char, style) for text, style, _ in strip for char in text]
        for x, (character, style) in enumerate(characters):
            cells[x, y] = (character, (style or Style()).clear_meta_and_links())
    return cells


LISTS = {
    "nodes": ("", "down"),
    "node menu": ("enter down", "down"),
    "conflicts": ("3", "down"),
    "siblings": ("3 home", "right"),
    "pairs": ("5", "down"),
    "timeline": ("6", "up"),
    "vnodes": ("v", "down"),
    "partition": ("X", "down"),
    "links": ("X tab", "down"),
    "buttons": ("down down down K", "right"),
    "palette": ("ctrl+p", "down"),
}
"""The keys that open each list or dialog, and the key that moves its selection."""


@pytest.mark.slow
@pytest.mark.sample("light-truecolor", ci=("dark-standard",))
@pytest.mark.parametrize("colors", ["truecolor", "standard", "none"])
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_the_selected_item_of_every_list_is_marked_and_readable(
    theme: str, colors: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    if colors == "none":
        monkeypatch.setenv("NO_COLOR", "1")
    else:
        monkeypatch.setattr("textual.constants.COLOR_SYSTEM", colors)
    monkeypatch.setenv("KVCTL_THEME", theme)
    problems = {}

    async def scenario(dashboard: Dashboard) -> None:
        for name, (opening, move) in LISTS.items():
            await dashboard.press("1", "home", *opening.split())
            await dashboard.look_up()
            if name == "palette":
                await dashboard.until(lambda: "inspect and resolve" in dashboard.text)
            before = drawn_styles(dashboard)
            await dashboard.press(move)
            restyled = [
                style
                for position, (character, style) in drawn_styles(dashboard).items()
                if character.isalnum() or character in ".x-"
                if before[position][0] == character and str(before[position][1]) != str(style)
            ]
            if not restyled:
                problems[name] = "not marked"
            elif colors != "none":
                ratios = {
                    (str(style), round(ratio, 1))
                    for style in restyled
                    if (ratio := contrast(style, ColorSystem[colors.upper()]))
                    < (3 if style.bold else 4)
                }
                if ratios:
                    problems[name] = ratios
            await dashboard.press("escape")

    run_dashboard(scenario, *degraded_cluster(), reader=merkle_lookups(CART, DELETED_USER))
    assert not problems


def test_every_color_in_the_source_has_a_translation() -> None:
    package = Path(kvctl.__file__).parent
    sources = [*package.glob("dashboard/**/*.py"), *package.glob("extensions/lab/tui/*.py")]
    colors = [
        color
        for path in sources
        if path.name != "themes.py"
        for color in re.findall(r"#[0-9a-f]{6}\b", path.read_text(encoding="utf-8"))
    ]
    assert sorted(colors) == sorted(TRANSLATIONS)


def test_an_unknown_theme_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_THEME", "sepia")
    with pytest.raises(InvalidRequestError, match="unknown theme 'sepia'"):
        check_terminal()
