"""Parsing of a command line into the arguments of the command's function."""

import inspect
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from functools import cache, cached_property
from itertools import takewhile
from typing import Any, get_type_hints

from msgspec import Struct

from kvctl.cli.global_options import GlobalOptions, output_option
from kvctl.cli.parameters import AFTER_OPTIONS, Parameter, RawValues
from kvctl.cli.registry import COMMANDS
from kvctl.cli.suggestions import usage_hint
from kvctl.engine.base import Engine, Need
from kvctl.errors import ExitCode
from kvctl.terminal.output import OutputFormat
from kvctl.text.dashes import SubstitutedDash, find_substituted_dash
from kvctl_node.errors import InvalidRequestError

_AMBIGUOUS_JSON_COMMAND = "load"
"""The command that rejects `--json`, which could also name the format of its input."""


@cache
def group_parameters(group: type[Struct]) -> tuple[Parameter, ...]:
    """Return a `Parameter` for each field of an option group."""
    hints = get_type_hints(group, include_extras=True)
    defaults = group()
    return tuple(Parameter(name, hints[name], getattr(defaults, name)) for name in hints)


def extract_options(
    command: str,
    words: list[str],
    options: Iterable[Parameter],
    given: RawValues,
    *,
    interspersed: bool = True,
    lenient: bool = False,
) -> list[str]:
    """Add each option's raw values to `given`, and return the positional arguments.

    If `interspersed` is false, parsing stops at the first positional argument. Raises
    `InvalidRequestError` if an option is unknown or lacks a value. If `lenient` is true, an unknown
    option is returned as an argument instead, and any other error only ends the parsing.
    """
    for index, word in enumerate(words if interspersed else words[:1]):
        if word == "--":
            return words[:index] + words[index + 1 :]
        if word.startswith("-"):
            break
    else:
        return words
    from kvctl.cli.typer_adapter import read_options  # noqa: PLC0415 - Typer is a third of a `get`'s run time

    return read_options(
        command, list(words), list(options), given, interspersed=interspersed, lenient=lenient
    )


def selected_clusters(words: Sequence[str]) -> list[str]:
    """Return the value of each `-c` in the arguments, which need not be a valid command line."""
    given: RawValues = {}
    options = [option for option in group_parameters(GlobalOptions) if option.name == "cluster"]
    extract_options("", list(words), options, given, lenient=True)
    return given.get("cluster", [])


def wants_json(words: Sequence[str]) -> bool:
    """Return True if the arguments request JSON output. They need not be a valid command line."""
    given: RawValues = {}
    options = group_parameters(GlobalOptions)
    rest = list(takewhile(lambda word: word != "--", words))
    rest = extract_options("", rest, options, given, interspersed=False, lenient=True)
    if rest[:1] == ["exec"]:  # Everything after the program's name belongs to the program.
        extract_options("", rest[1:], options, given, interspersed=False, lenient=True)
        rest = []
    elif rest[:1] == [_AMBIGUOUS_JSON_COMMAND]:
        rest = [word for word in rest if word != "--json"]
    extract_options("", rest, options, given, lenient=True)
    return given.get("output", [])[-1:] in (["json"], ["jsonl"])


OptionParser = Callable[[str, list[str], Iterable[Parameter], RawValues], list[str]]
"""A function like `extract_options`."""

Rule = Callable[..., object]
"""A function that raises `StoreError` if a command's arguments are invalid. See `registration`."""


def rule_parameters(rule: Rule) -> tuple[str, ...]:
    """Return the names of the command's parameters that a rule takes, which may include `run`."""
    code = rule.__code__  # `inspect.signature` would evaluate the annotations.
    return code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]


def apply_rules(rules: Iterable[Rule], values: Mapping[str, Any]) -> None:
    """Call each rule with the values that it names. Skip a rule if one of them is missing."""
    for rule in rules:
        names = rule_parameters(rule)
        if all(name in values for name in names):
            rule(**{name: values[name] for name in names})


class Command:
    """A registered command: its function, parameters and help text."""

    def __init__(self, name: str, function: Callable[..., ExitCode | None]) -> None:
        self.name = name
        self.module = function.__module__
        self.function = function
        self.ignore_broken_pipe = False
        self.needs: Need | None = None
        """The capability that the engine must have, or None if the command needs no cluster."""
        self.unless: str | None = None
        """An option that makes the command use something other than the selected cluster."""
        self.diagrams: Sequence[OutputFormat] = ()
        """The diagram formats that the help and shell completion list for this command."""
        self.parser: OptionParser | None = None
        """The function to use instead of `extract_options`, which accepts options anywhere."""
        self.validators: list[Rule] = []
        """The rules that are applied before the function is called."""
        self.prechecks: list[Rule] = []
        """The rules that only a check without a cluster applies."""
        text, _, self.examples = (inspect.getdoc(function) or "").partition("\n\nExamples:\n")
        self.summary, _, self.description = text.partition("\n\n")

    @cached_property
    def path(self) -> str:
        """The full command name including its group, such as `node add`."""
        groups = (name for name, entry in COMMANDS.items() if entry.is_group)
        group = next((name for name in groups if COMMANDS[name].module == self.module), "")
        return f"{group} {self.name}".strip()

    @cached_property
    def groups(self) -> dict[str, type[Struct]]:
        """The option groups, by the name of the function's parameter."""
        hints = get_type_hints(self.function)
        groups = {name: hint for name, hint in hints.items() if isinstance(hint, type(Struct))}
        return {**groups, "global_options": GlobalOptions}

    @cached_property
    def parameters(self) -> list[Parameter]:
        """All arguments and options, with the global options last."""
        hints = get_type_hints(self.function, include_extras=True)
        parameters: list[Parameter] = []
        for name, parameter in list(inspect.signature(self.function).parameters.items())[1:]:
            if name in self.groups:
                parameters += group_parameters(self.groups[name])
            else:
                is_argument = parameter.kind is not parameter.KEYWORD_ONLY
                parameters.append(
                    Parameter(name, hints[name], parameter.default, is_argument=is_argument)
                )
        for option in group_parameters(GlobalOptions):
            if option.name == "json" and self.path == _AMBIGUOUS_JSON_COMMAND:
                continue
            lists_diagrams = option.name == "output" and self.diagrams
            parameters.append(output_option(self.diagrams) if lists_diagrams else option)
        return parameters

    def parse_options(self, words: list[str], given: RawValues) -> list[str]:
        """Add the options in `words` to `given`, and return the positional arguments.

        Raises `InvalidRequestError` if an option is unknown or lacks a value.
        """
        parser = self.parser or extract_options
        if "--" in words:
            given[AFTER_OPTIONS] = self._after_options(words)
            if not given[AFTER_OPTIONS] and self._ends_with_literal_prefix(words):
                given[AFTER_OPTIONS], words = words[-1:], [*words[:-2], words[-1]]
        return parser(self.path, words, self.parameters, given)

    def _ends_with_literal_prefix(self, words: list[str]) -> bool:
        """Return True for `--prefix -- PREFIX`, which marks the option's value as literal."""
        return "--prefix" in self._options and words[-3:-1] == ["--prefix", "--"]

    def _after_options(self, words: list[str]) -> list[str]:
        """Return the words after the first `--` that is not the value of an option."""
        remaining = iter(words)
        for word in remaining:
            if word == "--":
                break
            if word in self._options and self._options[word].kind is not bool:
                next(remaining, None)
        return list(remaining)

    @cached_property
    def _options(self) -> dict[str, Parameter]:
        return {flag: param for param in self.parameters for flag in param.flags}

    def parse_values(self, words: list[str], given: RawValues) -> dict[str, Any]:
        """Bind the positional arguments, and return the converted value of every parameter.

        Raises `InvalidRequestError` if an argument is missing, unexpected or invalid.
        """
        self.bind_arguments(words, given)
        return {
            param.name: param.parse(given[param.name]) if param.name in given else param.default
            for param in self.parameters
        }

    def bind_arguments(self, words: list[str], given: RawValues) -> None:
        """Add the positional arguments to `given`, without converting them.

        Raises `InvalidRequestError` if an argument is missing or unexpected.
        """
        remaining = words
        for param in self.parameters:
            if not param.flags and remaining:
                count = len(remaining) if param.is_variadic else 1
                given[param.name], remaining = remaining[:count], remaining[count:]
        if remaining:
            from kvctl.cli.guesses import arguments  # noqa: PLC0415 - only after a usage error

            typed, cluster = words[: len(words) - len(remaining) + 1], given.get("cluster", [None])
            raise InvalidRequestError(
                f"unexpected argument {remaining[0]!r}",
                hint=arguments.hint_for_extra_argument(
                    self.path, self.parameters, typed, cluster[-1]
                ),
            )
        for param in self.parameters:
            if param.is_required and param.name not in given:
                missing = f"missing {'option' if param.flags else 'argument'} {param}"
                raise InvalidRequestError(missing, hint=self._example_hint())

    def _example_hint(self) -> str:
        """Return a hint with the first example in the command's help."""
        lines = (line.strip().partition("  ")[0] for line in self.examples.splitlines())
        example = next((line for line in lines if line.startswith(f"kvctl {self.path} ")), "")
        usage = usage_hint(self.path)
        return f"follow the example `{example}`, or {usage}" if example else usage

    def parse_arguments(self, words: list[str], given: RawValues) -> dict[str, Any]:
        """Like `parse_values`, but collect the options of each group into its Struct."""
        try:
            values = self.parse_values(words, given)
        except InvalidRequestError as error:
            if dash := self._find_dash(words):
                raise InvalidRequestError(dash.message, hint=dash.hint) from error
            raise
        return self.group_values(values)

    def group_values(self, values: Mapping[str, Any]) -> dict[str, Any]:
        """Collect the options of each group into its Struct. A missing option gets its default."""
        grouped = dict(values)
        for name, group in self.groups.items():
            fields = grouped.keys() & group.__struct_fields__
            grouped[name] = group(**{field: grouped.pop(field) for field in fields})
        return grouped

    def reject_substituted_dash(self, words: list[str], given: RawValues) -> None:
        """Raise `InvalidRequestError` if an argument before `--` is a mistyped option.

        A command with its own parser passes its arguments to another program, so it is exempt.
        """
        literal_count = len(given.get(AFTER_OPTIONS, ()))
        if not self.parser and (dash := self._find_dash(words[: len(words) - literal_count])):
            raise InvalidRequestError(
                dash.message, hint=f"{dash.hint}; if it is data, put `--` before it"
            )

    def _find_dash(self, words: list[str]) -> SubstitutedDash | None:
        """Return an argument that looks like one of the options with the wrong kind of dash."""
        return find_substituted_dash(words, self._options)

    def check_capabilities(self, engine: Engine, given: Container[str]) -> None:
        """Raise `UnsupportedError` if the engine cannot run this command with these parameters."""
        if self.needs is None:
            return
        words = tuple(self.path.split())
        engine.require(self.needs, words)
        for param in self.parameters:
            if param.needs is not None and param.name in given:
                engine.require(param.needs, (*words, str(param)))
