"""`kvctl help` and `version`: show or export the manual, and print version information."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

from kvctl.cli.app import find_command
from kvctl.cli.context import Command, Invocation, all_commands, command
from kvctl.cli.help_text import group_help, help_text
from kvctl.cli.parameters import Names
from kvctl.cli.registry import ALIASES, COMMANDS
from kvctl.manual.catalog import definition_text, find_page, find_term, topic_text, topics
from kvctl.terminal.output import Table, load_renderer
from kvctl_node import VERSION
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.codec import PROTOCOL_VERSION
from kvctl_node.storage.migrations import FORMAT_VERSION

# ------------------------------------------------------------------ version


@command("version")
def version(run: Invocation) -> None:
    """Print the kvctl, data format and protocol versions."""
    run.out.item(
        {"version": VERSION, "data_format": FORMAT_VERSION, "protocol": PROTOCOL_VERSION},
        f"kvctl {VERSION}, data format {FORMAT_VERSION}, protocol {PROTOCOL_VERSION}",
    )


# ------------------------------------------------------------------ man pages


_INLINE_MARKUP = re.compile(r"\*\*(.+?)\*\*|`(.+?)`|\*(\S.*?)\*")


def man_page(name: str, summary: str, text: str, *, section: int = 7) -> str:
    """Convert Markdown headings, paragraphs, lists, code and tables to a troff man page.

    Use section 7 for manual topics and section 1 for commands.
    """
    lines = [
        f'.TH "KVCTL-{name.upper()}" {section}',
        ".SH NAME",
        f"kvctl-{name} \\- {_escape_troff(summary)}",
        ".SH DESCRIPTION",
    ]
    fenced = is_code = False
    for line in text.splitlines()[1:]:
        if line.startswith("```"):
            fenced = not fenced
            continue
        # A blank line does not end a code block.
        line_is_code = fenced or line.startswith("    ") or (is_code and not line)
        if line_is_code != is_code:
            lines.append(".nf" if line_is_code else ".fi")
            is_code = line_is_code
        lines += (
            [_escape_control_line(_escape_troff(line))] if is_code else _convert_prose_line(line)
        )
    return "\n".join([*lines, ""])


def _convert_prose_line(line: str) -> list[str]:
    if line.startswith("#"):
        depth = len(line) - len(line.lstrip("#"))
        return [f"{'.SH' if depth < 3 else '.SS'} {_convert_inline_markup(line.lstrip('# '))}"]
    if line.startswith("* "):
        return [".IP \\(bu 2", _convert_inline_markup(line[2:])]
    if line.startswith("| ---"):
        return []
    if line.startswith("| "):
        first, *rest = [cell.strip() for cell in line.strip("|").split(" | ")]
        return [
            ".TP",
            _convert_inline_markup(first),
            _convert_inline_markup(", ".join(cell for cell in rest if cell)) or "\\&",
        ]
    return [_escape_control_line(_convert_inline_markup(line))] if line else [".PP"]


def _escape_control_line(line: str) -> str:
    """Escape a line that troff would otherwise interpret as a request."""
    return f"\\&{line}" if line.startswith((".", "'")) else line


def _convert_inline_markup(text: str) -> str:
    """Convert Markdown emphasis and code spans to troff bold."""
    parts, offset = [], 0
    for match in _INLINE_MARKUP.finditer(text):
        parts += [
            _escape_troff(text[offset : match.start()]),
            "\\fB",
            _escape_troff(match[match.lastindex or 0]),
        ]
        parts.append("\\fR")
        offset = match.end()
    return "".join(parts) + _escape_troff(text[offset:])


def _escape_troff(text: str) -> str:
    return text.replace("\\", "\\e").replace("-", "\\-")


def complete_topics(_: str | None) -> Iterable[str]:
    return (*topics(), *COMMANDS)


@command("help")
def show_help(
    run: Invocation,
    topic: Annotated[
        Names, "TOPIC", "Manual page, glossary term, exit code or command.", complete_topics
    ] = (),
    *,
    write: Annotated[
        Path | None, "DIR", "Directory to write the manual to, as Markdown and man pages."
    ] = None,
) -> None:
    """Read a manual page, or list all pages.

    Examples:
      kvctl help                    list the pages
      kvctl help architecture       read one page
      kvctl help sloppy quorum      look up a term in the glossary
      kvctl help put                same as kvctl put --help
      kvctl help --write man        write man pages, such as man/kvctl-put.1
    """
    if write is not None:
        if topic:
            raise InvalidRequestError(
                "--write cannot be combined with a topic",
                hint="omit the topic to write the whole manual",
            )
        _write_manual(run, write)
    elif not topic:
        descriptions = topics()
        items = [{"topic": name, "about": text} for name, text in descriptions.items()]
        run.out.result(
            {"topics": items}, Table(("TOPIC", "DESCRIPTION"), list(descriptions.items())), items
        )
        run.out.note_if_table(
            "hint: run `kvctl help TOPIC` to read a page, or `kvctl --help` for commands"
        )
    else:
        _show_topic(run, topic)


def _show_topic(run: Invocation, words: tuple[str, ...]) -> None:
    """Show a page, a command's help or a definition, in that order of precedence."""
    query = " ".join(words)
    path = (*ALIASES.get(words[0], words[:1]), *words[1:])
    if find_page(query):
        _display(run, topic_text(query))
        if query in COMMANDS:
            run.out.note_if_table(f"hint: run `kvctl {query} --help` for the command's options")
    elif path[0] in COMMANDS and not (words[1:] and find_term(query)):  # `merkle tree` is a term
        found, _ = find_command(path, {})
        page = help_text(found) if isinstance(found, Command) else group_help(found)
        _display(run, page, is_markdown=False)
        if term := find_term(query):
            run.out.note_if_table(f"hint: see `kvctl help {term.page}` for background on this term")
    else:
        _display(run, definition_text(query) or topic_text(query))


def _display(run: Invocation, text: str, *, is_markdown: bool = True) -> None:
    """Print help text, rendering Markdown in a pager if stdout is a terminal."""
    if run.out.is_json:
        run.out.json_line({"text": text})
    elif run.out.is_terminal and is_markdown:
        load_renderer().show_page(text, color=run.out.color)
    else:
        run.out.content(text.encode())


def _write_manual(run: Invocation, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, summary in topics().items():
        text = topic_text(name)
        (folder / f"{name}.md").write_text(text, encoding="utf-8")
        (folder / f"kvctl-{name}.7").write_text(man_page(name, summary, text), encoding="utf-8")
    commands = list(all_commands())
    for definition in commands:
        name, text = definition.path.replace(" ", "-"), help_text(definition)
        page = man_page(name, definition.summary, f"\n```\n{text}\n```", section=1)
        (folder / f"kvctl-{name}.1").write_text(page, encoding="utf-8")
    run.out.note(
        f"wrote {len(topics())} manual pages and {len(commands)} command pages to {folder}"
    )
