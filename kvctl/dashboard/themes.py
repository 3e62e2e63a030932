"""The dark and light themes, for terminals with many colors and with only 16.

A Textual theme colors the backgrounds, borders and buttons. The text is Rich text in the colors of
`widgets.glyphs`, which are those of the dark theme. `PaletteFilter` translates them as each line is
drawn, so widgets and their caches need not know the current theme. A new color must therefore be a
distinct constant in `glyphs`, with a row in `TRANSLATIONS`.

The 16-color variants are chosen by hand, because the nearest match merges colors that must differ.
"""

import os
from collections.abc import Mapping, Sequence
from functools import cache, lru_cache
from typing import NamedTuple

from rich.color import Color as TerminalColor
from rich.segment import Segment
from rich.style import Style
from textual.app import App
from textual.color import Color
from textual.filter import LineFilter
from textual.theme import BUILTIN_THEMES, Theme

from kvctl.dashboard.widgets import glyphs
from kvctl.dashboard.widgets.terminal_compat import BackgroundFilter
from kvctl.terminal.tty import requested_theme


class Translation(NamedTuple):
    """The equivalents of one color of the dark theme."""

    light: str
    dark_16: str
    light_16: str


_LIGHT_NODE_COLORS = (
    *("#0068b0", "#8f5410", "#a0306e", "#5a30e0", "#4d3019", "#20246e", "#136c40", "#043d49"),
    *("#0a47c2", "#410b2f", "#c20a47", "#790679", "#79062d", "#0b1d41", "#060679", "#6b3e74"),
    *("#0d0df2", "#85475c", "#133926", "#792d06"),
)
# With 16 colors, the first node has a color of its own, because the last node's arc touches its
# arc. The other nodes cycle through four colors.
_DARK_16_NODE_COLORS = ("bright_blue",) + ("cyan", "green", "bright_magenta", "yellow") * 5
_LIGHT_16_NODE_COLORS = ("blue",) + ("bright_black", "magenta", "black", "bright_blue") * 5
_NODES = map(Translation, _LIGHT_NODE_COLORS, _DARK_16_NODE_COLORS, _LIGHT_16_NODE_COLORS)
_SIDES = (
    Translation("#0b57d0", "bright_blue", "blue"),
    Translation("#a83a80", "white", "bright_black"),
    Translation("#7a4a00", "green", "red"),
    Translation("#26263a", "cyan", "black"),
)
_SHADES = (
    side._replace(light=shade)
    for side, shade in zip(_SIDES, ("#083f98", "#802a62", "#553300", "#44446a"), strict=True)
)
TRANSLATIONS: Mapping[str, Translation] = {
    glyphs.OK: Translation("#007585", "bright_cyan", "blue"),
    glyphs.WARN: Translation("#a35c00", "bright_yellow", "black"),
    glyphs.BAD: Translation("#990022", "bright_red", "red"),
    glyphs.DIM: Translation("#585450", "bright_black", "bright_black"),
    glyphs.INFO: Translation("#1f4fd8", "bright_blue", "bright_blue"),
    glyphs.PARTITIONED: Translation("#8e2a9e", "bright_magenta", "magenta"),
    glyphs.MARK: Translation("#000000", "bright_white", "black"),
    glyphs.INK: Translation("#ffffff", "black", "bright_white"),
    glyphs.FAINT: Translation("#8a8a8a", "bright_black", "bright_black"),
    glyphs.RANGE_SHADES[0]: Translation("#2f6be6", "bright_cyan", "bright_blue"),
    glyphs.RANGE_SHADES[1]: Translation("#1a4cb8", "cyan", "blue"),
    glyphs.OFFLINE: Translation("#c6c6c6", "bright_black", "white"),
    glyphs.CURSOR: Translation("#cfe4ff", "black", "bright_white"),
    glyphs.BLURRED_CURSOR: Translation("#f0f3f6", "black", "bright_white"),
    glyphs.RIM_OK: Translation("#dde3ea", "bright_black", "white"),
    glyphs.RIM_DEGRADED: Translation("#e69f00", "bright_yellow", "yellow"),
    glyphs.RIM_NO_QUORUM: Translation("#af0000", "bright_red", "red"),
    **dict(zip(glyphs.NODE_COLORS, _NODES, strict=True)),
    **dict(zip(glyphs.SIDE_COLORS, _SIDES, strict=True)),
    **dict(zip(glyphs.SIDE_SHADES, _SHADES, strict=True)),
}


def _sixteen_color_theme(name: str, foreground: str, background: str, accent: str) -> Theme:
    """Return a theme with one background, since none of the 16 colors is a subtle tint."""
    builtin = BUILTIN_THEMES[f"ansi-{name}"]
    return Theme(
        name=f"kvctl-{name}-16",
        dark=builtin.dark,
        ansi=True,
        primary=accent,
        secondary=accent,
        accent=accent,
        warning=builtin.warning,
        error=builtin.error,
        foreground=foreground,
        background=background,
        surface=background,
        panel=background,
        boost=background,
        variables={
            **builtin.variables,
            "ansi-foreground": foreground,
            "ansi-background": background,
        },
    )


THEMES = (
    Theme(
        name="kvctl-dark",
        primary="#0072b2",
        secondary="#004578",
        accent="#e69f00",
        warning="#e69f00",
        error="#b8481c",
        success="#009e73",
        foreground="#e0e0e0",
        background="#121212",
        surface="#1e1e1e",
        panel="#242a31",
    ),
    Theme(
        name="kvctl-light",
        dark=False,
        primary="#0068b0",
        secondary="#004578",
        accent="#a35c00",
        warning="#e69f00",
        error="#ff8a66",
        success="#007585",
        foreground="#1c1c1c",
        background="#ffffff",
        surface="#f6f6f6",
        panel="#f0f0f0",
    ),
    _sixteen_color_theme("dark", "ansi_white", "ansi_black", "ansi_bright_blue"),
    _sixteen_color_theme("light", "ansi_black", "ansi_bright_white", "ansi_blue"),
)


class PaletteFilter(LineFilter):
    """A filter that translates the colors of `glyphs` into one field of `Translation`."""

    def __init__(self, variant: str) -> None:
        super().__init__()
        self._colors = {
            TerminalColor.parse(dark).triplet: TerminalColor.parse(getattr(translation, variant))
            for dark, translation in TRANSLATIONS.items()
        }
        self._cached_translate = lru_cache(maxsize=4096)(self._translate)

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """Return the segments in the palette's colors."""
        return [
            Segment(text, self._cached_translate(style) if style else style)
            for text, style, _ in segments
        ]

    def _translate(self, style: Style) -> Style:
        color = None if style.color is None else self._colors.get(style.color.triplet)
        background = None if style.bgcolor is None else self._colors.get(style.bgcolor.triplet)
        return style + Style.from_color(color, background)


@cache
def theme_filters(*, is_dark: bool, has_16_colors: bool) -> Sequence[LineFilter]:
    """Return the filters that adapt the text's colors to a theme."""
    if not has_16_colors:
        return () if is_dark else (PaletteFilter("light"),)
    if is_dark:
        return PaletteFilter("dark_16"), BackgroundFilter("white", "black")
    return PaletteFilter("light_16"), BackgroundFilter("black", "bright_white")


def css_variables(theme: Theme) -> dict[str, str]:
    """Return the values of the dashboard's own CSS variables in `theme`."""
    if theme.ansi:
        values = ("ansi_bright_black", "ansi_default", "ansi_default")
    elif theme.dark:
        values = ("#3e3e3e", "#2c1a16", "#3e4a57")
    else:
        values = ("#a8a8a8", "#fff2ec", "#dadada")
    return dict(zip(("rule", "fault-background", "button-background"), values, strict=True))


def has_16_colors(app: App[None]) -> bool:
    """Return True if the terminal has only the 16 standard colors."""
    return app.console.color_system == "standard"


def install_themes(app: App[None]) -> None:
    """Register the themes, and select the requested one. `TEXTUAL_THEME` is the fallback."""
    for theme in THEMES:
        app.register_theme(theme)
    name = requested_theme()
    if name or "TEXTUAL_THEME" not in os.environ or has_16_colors(app):
        select_theme(app, is_dark=name != "light")


def select_theme(app: App[None], *, is_dark: bool) -> None:
    """Switch to the dark or the light theme, in the variant that the terminal can show."""
    name = "kvctl-dark" if is_dark else "kvctl-light"
    app.theme = f"{name}-16" if has_16_colors(app) else name
