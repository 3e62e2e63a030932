"""`kvctl help`: show or export the manual."""

import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Annotated

from kvctl.cli.app import find_command
from kvctl.cli.context import Invocation
from kvctl.cli.help_text import group_help, help_text
from kvctl.cli.parsing import Command
from kvctl.cli.registration import all_commands, command, validates
from kvctl.cli.registry import ALIASES, COMMANDS
from kvctl.manual.catalog import (
    FIRST_GROUP,
    GUIDE_GROUPS,
    REFERENCE_GROUPS,
    SECTION_ALIASES,
    definition_text,
    find_headings,
    find_page,
    find_term,
    section_text,
    topic_text,
    topics,
    unknown_topic,
)
from kvctl.manual.layout import fit_tables
from kvctl.manual.man import man_page
from kvctl.manual.mechanisms import find_mechanism
from kvctl.manual.pages import page_source
from kvctl.terminal.display import layout_width
from kvctl.terminal.output import OutputFormat, Table
from kvctl.terminal.pager import page_output
from kvctl_node.errors import InvalidRequestError

_OTHER_HEADINGS_MAX = 3


def complete_topics(_: str | None) -> Iterable[str]:
    return dict.fromkeys((*topics(), *SECTION_ALIASES, *COMMANDS))


@command("help")
def show_help(
    run: Invocation,
    topic: Annotated[
        list[str],
        "TOPIC",
        "Manual page, heading, glossary term, Python name, exit code or command.",
        complete_topics,
    ] = [],  # noqa: B006 - never modified
    *,
    write: Annotated[
        Path | None, "DIR", "Directory to write the manual to, as Markdown and man pages."
    ] = None,
) -> None:
    """Read a manual page, or list all pages.

    Examples:
      kvctl help                    list the pages
      kvctl help architecture       read one page
      kvctl help json status        read one section of a page
      kvctl help Cluster.kill       look up a name in the Python API
      kvctl help sloppy quorum      look up a term in the glossary
      kvctl help bloom filter       read about a mechanism, and find its demo
      kvctl help put                same as kvctl put --help
      kvctl help --write man        write man pages, such as man/kvctl-put.1
    """
    if write is not None:
        _write_manual(run, write)
    elif not topic:
        _list_pages(run)
    else:
        words = tuple(" ".join(topic).split())  # A quoted argument can contain several words.
        _show_topic(run, words or ("",))


@validates(show_help)
def _validate(topic: list[str], write: Path | None) -> None:
    if write is not None and topic:
        raise InvalidRequestError(
            "--write cannot be combined with a topic",
            hint="omit the topic to write the whole manual",
        )


def _list_pages(run: Invocation) -> None:
    """List the pages in reading order. The table describes only the first few, to fit a screen."""
    descriptions = topics()
    items = [{"topic": name, "about": text} for name, text in descriptions.items()]
    is_table = run.out.format is OutputFormat.TABLE
    described = GUIDE_GROUPS[FIRST_GROUP] if is_table else descriptions
    rows = [(name, descriptions[name]) for name in described]
    run.out.result({"topics": items}, Table(("TOPIC", "DESCRIPTION"), rows, FIRST_GROUP), items)
    if not is_table:
        return
    for heading, groups in (("More guides", GUIDE_GROUPS), ("Reference", REFERENCE_GROUPS)):
        run.out.line("")
        run.out.line(heading)
        for subject, pages in groups.items():
            if subject != FIRST_GROUP:
                run.out.wrapped_line(f"  {subject}: {', '.join(pages)}")
    run.out.wrapped_line("  Most guides have a reference page too, such as python-reference.")
    run.out.note(
        "hint: run `kvctl help TOPIC` to read a page, `kvctl help index` to describe them all, "
        "or `kvctl --help` for commands"
    )


def _show_topic(run: Invocation, words: tuple[str, ...]) -> None:
    """Show a page, a section, a command's help or a definition, in that order of precedence.

    A subcommand such as `lab puzzles` takes precedence over a section with the same name. The
    name of a mechanism also leads to its section and its demo.
    """
    query = " ".join(words)
    mechanism = find_mechanism(query)
    path = (*ALIASES.get(words[0], words[:1]), *words[1:])
    # `merkle tree` is a term, although `merkle` is a command.
    is_multiword_term = len(words) > 1 and (mechanism is not None or find_term(query) is not None)
    if find_page(query):
        _display(run, topic_text(query))
        if query in COMMANDS:
            run.out.note_if_table(f"hint: run `kvctl {query} --help` for the command's options")
    elif (section := section_text(query)) and query not in (item.path for item in all_commands()):
        _display(run, section)
    elif path[0] in COMMANDS and not is_multiword_term:
        found, _ = find_command(path, {})
        page = help_text(found) if isinstance(found, Command) else group_help(found)
        _display(run, page, is_markdown=False)
        if term := find_term(query):
            topic = mechanism.topic if mechanism else term.page
            run.out.note_if_table(f"hint: see `kvctl help {topic}` for background on this term")
    elif mechanism:
        section = section_text(mechanism.topic) or topic_text(mechanism.topic)
        definition = definition_text(query)
        _display(run, f"{definition}\n{section}" if definition else section)
    elif definition := definition_text(query):
        _display(run, definition)
    else:
        _show_by_heading(run, query)
    if mechanism and mechanism.demo:
        run.out.note_if_table(f"hint: run `kvctl demo {mechanism.demo}` to see it in action")


def _show_by_heading(run: Invocation, query: str) -> None:
    """Show the section whose heading matches best, and name the other matches."""
    headings = find_headings(query)
    if not headings:
        raise unknown_topic(query)
    best, *others = headings
    _display(run, best.text())
    for heading in others[:_OTHER_HEADINGS_MAX]:
        run.out.note(f"hint: see also `{heading.command}`")


def _display(run: Invocation, text: str, *, is_markdown: bool = True) -> None:
    """Print help text, rendering Markdown in a pager if stdout is a terminal."""
    if run.out.is_json:
        run.out.json_line({"text": text})
    elif run.out.is_terminal and is_markdown:
        from kvctl.terminal.markdown import render_markdown  # noqa: PLC0415 - imports Rich

        fitted = fit_tables(text, layout_width(sys.stdout))
        page_output(run.out, partial(render_markdown, fitted))
    else:
        run.out.content(text.encode())


def _write_manual(run: Invocation, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, summary in topics().items():
        text = topic_text(name)
        (folder / f"{name}.md").write_text(page_source(name), encoding="utf-8")
        (folder / f"kvctl-{name}.7").write_text(man_page(name, summary, text), encoding="utf-8")
    commands = list(all_commands())
    for definition in commands:
        name, text = definition.path.replace(" ", "-"), help_text(definition)
        page = man_page(name, definition.summary, f"\n```\n{text}\n```", section=1)
        (folder / f"kvctl-{name}.1").write_text(page, encoding="utf-8")
    run.out.note(
        f"wrote {len(topics())} manual pages and {len(commands)} command pages to {folder}"
    )
