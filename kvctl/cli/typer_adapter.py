"""A command as Typer has it: Typer finds the options in a line, and writes the help.

It is told that each value is text. What the text means is said by the parameter's own type
(`parameters`). So Typer never makes its validators, which takes longer than a whole `kvctl get`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from inspect import Parameter as Place
from inspect import Signature
from textwrap import dedent, indent
from typing import Annotated, Any

import typer
from typer.core import TyperCommand
from typer.main import get_command

from kvctl.cli.parameters import Given, Parameter, Seconds
from kvctl.cli.suggestions import help_of, hint_for_option
from kvctl.text.durations import format_duration
from kvctl_node.errors import InvalidRequestError

HELP_WIDTH = 80
Rows = Sequence[tuple[str, str]]


class ListedCommand(TyperCommand):
    """Its help also has lists under titles, such as the commands of a group."""

    arguments: Rows = ()
    options_title = "Options"
    lists: Mapping[str, Rows] = {}
    texts: Mapping[str, str] = {}
    """Sections after the lists, by title. Their lines are printed without wrapping."""

    def format_options(self, ctx: Any, formatter: Any) -> None:
        _write(formatter, "Arguments", self.arguments)
        records = (parameter.get_help_record(ctx) for parameter in self.get_params(ctx))
        _write(formatter, self.options_title, [record for record in records if record])
        for title, rows in self.lists.items():
            _write(formatter, title, rows)
        for title, text in self.texts.items():
            if text:
                with formatter.section(title):
                    formatter.write(f"{indent(dedent(text), '  ')}\n")


def _write(formatter: Any, title: str, rows: Rows) -> None:
    if rows:
        with formatter.section(title):
            formatter.write_dl(rows)


def typer_command(parameters: Iterable[Parameter], **about: Any) -> ListedCommand:
    """A command with these parameters. `about`: help and the like, as `Typer.command` takes it."""

    def never_called() -> None:
        """Commands are run by `invocation`."""

    parameters = list(parameters)
    places = [
        Place(one.name, Place.KEYWORD_ONLY, default=_default(one), annotation=_for_typer(one))
        for one in parameters
    ]
    vars(never_called)["__signature__"] = Signature(places)
    never_called.__annotations__ = {place.name: place.annotation for place in places}
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    app.command(cls=ListedCommand, add_help_option=False, **about)(never_called)
    made = get_command(app)
    assert isinstance(made, ListedCommand)
    made.arguments = [(str(one), one.about) for one in parameters if not one.flags]
    return made


def _default(one: Parameter) -> Any:
    if one.kind is bool:
        return False
    return Place.empty if one.default is Place.empty else None


def _for_typer(one: Parameter) -> Any:
    if not one.flags:
        # Hidden: Typer would name its type, and is told a wrong one.
        shown = typer.Argument(metavar=str(one), hidden=True)
        return Annotated[list[str] if one.takes_many else str, shown]
    about, default = one.about, one.default
    if default and default is not Place.empty and one.kind is not bool:
        about += f" Default: {format_duration(default) if one.kind is Seconds else default}."
    if one.kind is bool:
        return Annotated[bool, typer.Option(*one.flags, help=about)]
    return Annotated[list[str] | None, typer.Option(*one.flags, metavar=one.value, help=about)]


def written_help(path: str, command: ListedCommand) -> str:
    """What `--help` prints; `path` is how the command is called."""
    context = typer.Context(command, info_name=f"kvctl {path}".strip(), terminal_width=HELP_WIDTH)
    return f"{command.get_help(context)}\n"


def read_options(
    command: str, words: list[str], options: Sequence[Parameter], given: Given, *, to_the_end: bool
) -> list[str]:
    """`invocation.take_options`, for a line that has some."""
    # Typer takes its time for each option, so it hears only of those that the line can mean.
    line = " ".join(words)
    reader = typer_command(
        one for one in options if any(flag.lstrip("-") in line for flag in one.flags)
    )
    context = typer.Context(reader, allow_interspersed_args=to_the_end)
    try:
        found, others, _ = reader.make_parser(context).parse_args(list(words))
    except typer.TyperException as error:
        flag = str(getattr(error, "option_name", error))
        raise _usage_error(command, flag, options, words) from error
    for name, values in found.items():
        given.setdefault(name, []).extend(values if isinstance(values, list) else [""])
    return others


def _usage_error(
    command: str, name: str, options: Sequence[Parameter], words: Sequence[str]
) -> InvalidRequestError:
    """What is wrong with the use of an option."""
    called = {flag: one for one in options for flag in one.flags}
    if name not in called:
        hint = hint_for_option(command, name, called, words)
        return InvalidRequestError(f"unknown option {name}", hint=hint)
    if called[name].kind is bool:
        return InvalidRequestError(f"{name} does not take a value")
    return InvalidRequestError(f"{name} requires a value", hint=help_of(command))
