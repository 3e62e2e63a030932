"""Widgets for wrapped or truncated text, and escaping that makes text safe to draw.

Keys, values, names and logs may contain any character, including terminal controls, line breaks and
characters of unknown width (see `kvctl.text.width`). Every widget that displays text shows such
characters as escape codes, using `escape_line`.
"""

from rich.style import Style
from rich.text import Span, Text
from textual.app import RenderResult
from textual.geometry import Size
from textual.widget import Widget
from textual.widgets import Static

from kvctl.dashboard.widgets.glyphs import ELLIPSIS
from kvctl.dashboard.widgets.whole_numbers import kept_length
from kvctl.text.width import cell_width, stabilize_width


def escape_line(line: Text) -> Text:
    """Escape undrawable characters, keeping styles. Return `line` itself if it has none."""
    plain = line.plain
    escaped = stabilize_width(plain)
    if escaped == plain:
        return line
    # A character's escaped form depends only on the text before it, so each span offset can be
    # mapped by escaping its prefix.
    spans = [
        Span(
            len(stabilize_width(plain[: span.start])),
            len(stabilize_width(plain[: span.end])),
            span.style,
        )
        for span in line.spans
    ]
    return Text(escaped, line.style, end=line.end, spans=spans)


def last_size(widget: Widget) -> Size:
    """Return the size of a widget's content when it was last visible. `size` is 0 while hidden."""
    return widget.outer_size.region.shrink(widget.styles.gutter).size


class WrappedText(Static):
    """A widget that shows escaped, word-wrapped lines without interpreting markup."""

    def __init__(self, *lines: str | Text, id: str | None = None) -> None:
        self._displayed = _join_lines(lines)
        super().__init__(self._displayed, id=id, markup=False)

    def show(self, *lines: str | Text, layout: bool = True) -> None:
        """Display `lines` if they have changed. Pass `layout=False` if the height is fixed."""
        text = _join_lines(lines)
        if text != self._displayed:
            self._displayed = text
            self.update(text, layout=layout)

    @property
    def link_style(self) -> Style:
        """No style, so that clickable text keeps its colors."""
        return Style.null()

    @property
    def plain(self) -> str:
        """The text without styles."""
        return self._displayed.plain


class TextPane(WrappedText):
    """A text widget that truncates long lines instead of wrapping them."""

    DEFAULT_CSS = """
    TextPane { height: 1; background: $background; text-wrap: nowrap; text-overflow: ellipsis; }
    """

    def show(self, *lines: str | Text, layout: bool = False) -> None:
        """Display `lines` if they have changed, without a new layout by default."""
        super().show(*lines, layout=layout)

    def render(self) -> RenderResult:
        """Cut a long line before a number, where Textual would cut through it."""
        width = self.size.width
        rows = self.plain.split("\n")
        if not any(0 < width < cell_width(row) for row in rows):
            return super().render()
        lines = self._displayed.split(allow_blank=True)
        return Text("\n", end="").join(
            line[: kept_length(line.plain, width)] + ELLIPSIS if line.cell_len > width else line
            for line in lines
        )


def _join_lines(lines: tuple[str | Text, ...]) -> Text:
    texts = [Text(line) if isinstance(line, str) else line for line in lines]
    return Text("\n", end="").join(escape_line(line) for line in texts)
