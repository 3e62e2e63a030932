"""Rendering of Markdown pages, with code that is safe to copy.

A line break can turn one command into two valid ones, and padding after a backslash cancels a line
continuation. Code blocks therefore get neither. The terminal soft-wraps a line that is too long, so
it is still copied as one line.
"""

import io
import sys
from typing import ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import CodeBlock, Markdown, MarkdownElement
from rich.segment import Segment
from rich.syntax import Syntax

from kvctl.terminal.display import layout_width, limited_encoding
from kvctl.terminal.rich_render import CONSOLE_HEIGHT
from kvctl.text.ascii_symbols import ASCII_SYMBOLS
from kvctl.text.code_spans import protect_code, restore_code

_LIST_INDENT = 3


class _FencedCode(CodeBlock):
    """A program or a file. It has no margin, because indentation can be part of its syntax."""

    margin = ""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        code = self.text.plain.rstrip()
        for line in Syntax(code, self.lexer_name, theme=self.theme).highlight(code).split():
            yield Segment(self.margin if line else "")
            yield from line.render(console, end="\n")


class _IndentedCode(_FencedCode):
    """A transcript or an excerpt, which a margin sets apart from the prose."""

    margin = "  "


class _Page(Markdown):
    """Markdown that wraps no code block, and no inline code that fits in `width` columns."""

    elements: ClassVar[dict[str, type[MarkdownElement]]] = {
        **Markdown.elements,
        "fence": _FencedCode,
        "code_block": _IndentedCode,
    }

    def __init__(self, text: str, width: int) -> None:
        # This theme has no background color, which would need padding to look like a block.
        super().__init__(text, code_theme="ansi_dark")
        for block in self.parsed:
            for token in block.children or ():
                if token.type == "code_inline":
                    token.content = protect_code(token.content, width - _LIST_INDENT)


def render_markdown(text: str, *, styled: bool) -> str:
    """Render Markdown for the terminal's width and encoding. Only styled text has escape codes."""
    buffer = io.StringIO()
    console = Console(
        file=buffer,
        force_terminal=True,
        color_system="auto" if styled else None,
        width=layout_width(sys.stdout),
        height=CONSOLE_HEIGHT,
    )
    console.print(_Page(text, console.width), crop=False)
    rendered = restore_code(buffer.getvalue())
    if limited_encoding(sys.stdout):  # A pager would show the bytes of any other character.
        return rendered.translate(ASCII_SYMBOLS).replace("\N{MICRO SIGN}", "u")
    return rendered
