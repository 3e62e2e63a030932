"""An adapter that uses Typer to extract options from a command line and to format help.

Every value is declared to Typer as a string, and `parameters` does the type conversion. This keeps
Typer from building its validators, which takes longer than an entire `kvctl get`.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from inspect import Parameter as SignatureParameter
from inspect import Signature
from textwrap import dedent, indent
from typing import Annotated, Any

import typer
from typer.core import TyperCommand
from typer.main import get_command

from kvctl.cli.parameters import Parameter, RawValues, Seconds
from kvctl.cli.suggestions import equivalent_hint, hint_for_prefix_flag, usage_hint
from kvctl.text.code_spans import protect_code_spans, restore_code
from kvctl.text.dashes import find_substituted_dash
from kvctl.text.durations import format_duration
from kvctl_node.advice import Hint
from kvctl_node.errors import InvalidRequestError

HELP_WIDTH = 80
_PARAGRAPH_WIDTH = HELP_WIDTH - 2
_DESCRIPTION_WIDTH_MIN = HELP_WIDTH - 34
"""The width that Typer leaves for the description of an option with a long name."""
Rows = Sequence[tuple[str, str]]


class SectionedCommand(TyperCommand):
    """A Typer command whose help has extra sections, such as a list of subcommands."""

    opening_texts: Mapping[str, str] = {}
    """Like `texts`, but printed before every other section."""
    arguments: Rows = ()
    options_title = "Options"
    option_sections: Mapping[str, str] = {}
    """The title of the section that lists an option, by name, if it is not the main section."""
    lists: Mapping[str, Rows] = {}
    texts: Mapping[str, str] = {}
    """Sections after the options, by title. Their lines are printed without wrapping."""

    def format_options(self, ctx: Any, formatter: Any) -> None:
        _write_texts(formatter, self.opening_texts)
        _write_section(formatter, "Arguments", self.arguments)
        for title, rows in self.lists.items():
            _write_section(formatter, title, rows)
        sections: dict[str, list[tuple[str, str]]] = {self.options_title: []}
        for parameter in self.get_params(ctx):
            if record := parameter.get_help_record(ctx):
                title = self.option_sections.get(parameter.name or "", self.options_title)
                sections.setdefault(title, []).append(record)
        for title, rows in sections.items():
            _write_section(formatter, title, rows)
        _write_texts(formatter, self.texts)


def _write_texts(formatter: Any, texts: Mapping[str, str]) -> None:
    for title, text in texts.items():
        if text:
            with formatter.section(title):
                formatter.write(f"{indent(dedent(text), '  ')}\n")


def _write_section(formatter: Any, title: str, rows: Rows) -> None:
    if rows:
        with formatter.section(title):
            formatter.write_dl(
                [(name, protect_code_spans(text, _DESCRIPTION_WIDTH_MIN)) for name, text in rows]
            )


def typer_command(parameters: Iterable[Parameter], **settings: Any) -> SectionedCommand:
    """Build a Typer command with these parameters. `settings` is passed to `Typer.command`."""

    def never_called() -> None:
        """Do nothing. This is a placeholder for Typer; `Command.run` calls the real function."""

    parameters = list(parameters)
    signature_params = [
        SignatureParameter(
            param.name,
            SignatureParameter.KEYWORD_ONLY,
            default=_default(param),
            annotation=_typer_annotation(param),
        )
        for param in parameters
    ]
    vars(never_called)["__signature__"] = Signature(signature_params)
    never_called.__annotations__ = {
        signature_param.name: signature_param.annotation for signature_param in signature_params
    }
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    app.command(cls=SectionedCommand, add_help_option=False, **settings)(never_called)
    built = get_command(app)
    assert isinstance(built, SectionedCommand)
    built.arguments = [(str(param), param.help) for param in parameters if not param.flags]
    built.option_sections = {param.name: param.section for param in parameters if param.section}
    return built


def _default(param: Parameter) -> Any:
    if param.kind is bool:
        return False
    return SignatureParameter.empty if param.default is SignatureParameter.empty else None


def _typer_annotation(param: Parameter) -> Any:
    if not param.flags:
        # Hide the argument, because Typer's help would show the placeholder string type.
        argument = typer.Argument(metavar=str(param), hidden=True)
        return Annotated[list[str] if param.is_variadic else str, argument]
    description, default = param.help, param.default
    if default and default is not SignatureParameter.empty and param.kind is not bool:
        description += (
            f" Default: {format_duration(default) if param.kind is Seconds else default}."
        )
    if param.kind is bool:
        return Annotated[bool, typer.Option(*param.flags, help=description)]
    return Annotated[
        list[str] | None, typer.Option(*param.flags, metavar=param.metavar, help=description)
    ]


def render_help(path: str, command: SectionedCommand) -> str:
    """Return the `--help` text for a command. `path` is its full name, such as `node add`."""
    context = typer.Context(command, info_name=f"kvctl {path}".strip(), terminal_width=HELP_WIDTH)
    command.help = protect_code_spans(command.help or "", _PARAGRAPH_WIDTH)
    return f"{restore_code(command.get_help(context))}\n"


def read_options(
    command: str,
    words: list[str],
    options: Sequence[Parameter],
    given: RawValues,
    *,
    interspersed: bool,
    lenient: bool = False,
) -> list[str]:
    """Parse options with Typer. This is the slow path of `parsing.extract_options`."""
    # Typer is slow to set up each option, so declare only those that might be on the line.
    line = " ".join(word for word in words if word.startswith("-"))
    candidates = {
        option: None for option in options for flag in option.flags if flag.lstrip("-") in line
    }
    parser = _option_parser(tuple(candidates), interspersed=interspersed, lenient=lenient)
    try:
        found, positional, order = parser.parse_args(list(words))
    except typer.TyperException as error:
        flag = str(getattr(error, "option_name", error))
        raise _usage_error(command, flag, options, words) from error
    if found.pop("json", False):
        formats = [option.name for option in order if option.name in ("json", "output")]
        if formats[-1] == "json":  # The last format on the line wins.
            found["output"] = ["json"]
    for name, values in found.items():
        given.setdefault(name, []).extend(values if isinstance(values, list) else [""])
    return list(positional)


@lru_cache
def _option_parser(options: tuple[Parameter, ...], *, interspersed: bool, lenient: bool) -> Any:
    """Return Typer's parser for these options. The lines of a batch reuse it."""
    command = typer_command(options)
    context = typer.Context(
        command,
        allow_interspersed_args=interspersed,
        ignore_unknown_options=lenient,
        resilient_parsing=lenient,
    )
    return command.make_parser(context)


def _usage_error(
    command: str, name: str, options: Sequence[Parameter], words: Sequence[str]
) -> InvalidRequestError:
    """Return the error for an option that Typer rejected."""
    by_flag = {flag: option for option in options for flag in option.flags}
    if name not in by_flag:
        if dash := find_substituted_dash(
            [word for word in words if word.startswith(name)], by_flag
        ):
            return InvalidRequestError(dash.message, hint=dash.hint)
        from kvctl.cli.guesses.options import hint_for_option  # noqa: PLC0415 - only after a usage error

        hint: Hint = hint_for_option(command, name, options, words)
        return InvalidRequestError(f"unknown option {name}", hint=hint, rejected=name)
    if by_flag[name].kind is bool:
        return InvalidRequestError(
            f"{name} does not take a value", hint=equivalent_hint(command, f"{name}=")
        )
    hint = usage_hint(command)
    if (command, name) == ("del", "--prefix"):
        keys = read_options(command, [*words[:-1]], options, {}, interspersed=True)
        if len(keys) == 1 and words.count(keys[0]) == 1:
            others = [word for word in words[:-1] if word not in keys]
            hint = hint_for_prefix_flag(command, [name, *keys, *others])
    return InvalidRequestError(f"{name} requires a value", hint=hint)
