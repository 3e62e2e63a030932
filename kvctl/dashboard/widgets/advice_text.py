"""Word wrapping that keeps a command in backticks on one line, so that it can be copied."""

import re
from collections.abc import Iterator

from rich.text import Text

from kvctl.dashboard.widgets.wrapped_text import WrappedText, escape_line, last_size
from kvctl.text.command_hints import CODE_SPAN, QUOTED
from kvctl.text.width import cell_width

_CONTINUATION = " \\"
_WORD = re.compile(rf"(?:{QUOTED}|{CODE_SPAN}|\S)+")
_ARGUMENT = re.compile(rf"(?:{QUOTED}|\S)+")
_SHELL_COMMAND = re.compile(r"\(?`.*kvctl ")


def wrap_advice(line: Text, width: int) -> list[Text]:
    """Wrap a line around its commands. A shell command wider than `width` gets line continuations.

    A line without a command, and a word wider than `width`, are left for the caller to wrap.
    """
    line = escape_line(line)
    text = line.plain
    if "`" not in text or cell_width(text) <= width:
        return [line]
    rows, row_start, row_end, row_suffix = [], 0, 0, ""
    for start, end, suffix in _words(text, width):
        if row_end and cell_width(text[row_start:end] + suffix) > width:
            rows.append(line[row_start:row_end].append(row_suffix))
            row_start = start
        row_end, row_suffix = end, suffix
    return [*rows, line[row_start:row_end]]


def _words(text: str, width: int) -> Iterator[tuple[int, int, str]]:
    """Yield each unbreakable part's start and end, and the suffix of a row that ends with it."""
    for word in _WORD.finditer(text):
        if cell_width(word[0]) > width and _SHELL_COMMAND.match(word[0]):
            for argument in _ARGUMENT.finditer(text, *word.span()):
                yield *argument.span(), _CONTINUATION if argument.end() < word.end() else ""
        else:
            yield *word.span(), ""


class AdviceText(WrappedText):
    """A text widget that wraps its lines with `wrap_advice`."""

    def __init__(self, *lines: str | Text, id: str | None = None) -> None:
        super().__init__(*lines, id=id)
        self._unwrapped = lines

    def show(self, *lines: str | Text, layout: bool = True) -> None:
        self._unwrapped = lines
        width = last_size(self).width or self.app.size.width
        rows = (row for line in lines for row in wrap_advice(Text.assemble(line), width))
        super().show(*rows, layout=layout)

    def on_resize(self) -> None:
        self.show(*self._unwrapped)
