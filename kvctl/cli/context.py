"""One run of one command: its global options, its output, its cluster, its client.

Global options stand before or after the command (`kvctl -o json get k`, `kvctl get k -o json`); the
later one wins. `command` makes a function a command: its parameters are read as `parameters` says,
and the first one is the `Invocation`.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Annotated, Any, Concatenate, ParamSpec, get_type_hints

from msgspec import Struct

import kvctl
from kvctl.cli.error_handler import report, shown_hint
from kvctl.cli.options import EVERYWHERE, At, known_clusters, known_nodes
from kvctl.cli.parameters import Given, Parameter, Seconds, Unlisted
from kvctl.cli.registry import COMMANDS
from kvctl.cli.suggestions import help_of, hint_for_more_words
from kvctl.cluster.state.lock import Caller
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.paths import choose_cluster, open_cluster
from kvctl.terminal.output import DIAGRAMS, Output, OutputFormat
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import Client
    from kvctl.paths import ClusterDirectory
    from kvctl_node.config import ClusterConfig

REQUEST_TIMEOUT_S = 5.0
"""How long a request may take when `--timeout` does not say."""
WAIT_TIMEOUT_S = 30.0
"""How long a command waits for nodes when `--timeout` does not say."""


class GlobalOptions(Struct, frozen=True):
    """The options of every command."""

    cluster: Annotated[
        str | None,
        *("-c", "--cluster", "NAME"),
        "Cluster to use (default: $KVCTL_CLUSTER, or the only cluster if there is just one).",
        known_clusters,
    ] = None
    output: Annotated[
        OutputFormat | None,
        *("-o", "--output"),
        "Output format. `table`: aligned columns (the default on a terminal). `plain`: "
        "tab-separated rows (the default in a pipe). `json`: a JSON document. `jsonl`: one JSON "
        "document per item.",
        Unlisted(DIAGRAMS),
    ] = None
    timeout: Annotated[
        Seconds | None,
        "Timeout, such as 500ms or 1m (default: 5s for a request, 30s when waiting for nodes).",
    ] = None
    quiet: Annotated[
        bool, "-q", "--quiet", "Suppress status messages, but not errors or warnings."
    ] = False
    no_color: Annotated[bool, "Disable colored output (same as NO_COLOR=1)."] = False
    debug: Annotated[bool, "Print a traceback if the command fails."] = False
    version: Annotated[bool, "Print the version and exit."] = False
    help: Annotated[bool, "-h", "--help", "Show this message and exit."] = False


_DIAGRAM_HELP = {
    OutputFormat.SHIVIZ: "`shiviz`: a log for the ShiViz visualizer.",
    OutputFormat.MERMAID: "`mermaid`: a Mermaid sequence diagram.",
}


def _output_option(diagrams: Sequence[OutputFormat]) -> Parameter:
    """Return the -o option of a command that can also print these diagram formats."""
    about = " ".join(
        ["Output format, including diagrams.", *(_DIAGRAM_HELP[name] for name in diagrams)]
    )
    unlisted = Unlisted([name for name in DIAGRAMS if name not in diagrams])
    return Parameter("output", Annotated[OutputFormat, "-o", "--output", about, unlisted], None)


@cache
def fields_of(group: type[Struct]) -> tuple[Parameter, ...]:
    """The options of a group."""
    hints = get_type_hints(group, include_extras=True)
    usual = group()
    return tuple(Parameter(name, hints[name], getattr(usual, name)) for name in hints)


def take_options(
    command: str,
    words: list[str],
    options: Iterable[Parameter],
    given: Given,
    *,
    to_the_end: bool = True,
) -> list[str]:
    """Note what is given for each option of a command. Returns the words that belong to none.

    Unless it goes `to_the_end`, options count only up to the first such word. Raises
    `InvalidRequestError` for an option that there is not, or that lacks its value.
    """
    if not any(word.startswith("-") for word in (words if to_the_end else words[:1])):
        return words
    from kvctl.cli.typer_adapter import read_options  # noqa: PLC0415 - Typer takes a third of a `get`

    named = [one for one in options if one.flags]
    return read_options(command, list(words), named, given, to_the_end=to_the_end)


class Invocation:
    """What a command works with: settings, streams, the cluster, a client."""

    def __init__(
        self, options: GlobalOptions, *, goes_on: bool = False, draws: bool = False
    ) -> None:
        """The others: see `command`. Raises `InvalidRequestError` if it cannot print so."""
        if options.output in DIAGRAMS and not draws:
            raise InvalidRequestError(
                f"this command does not support -o {options.output}",
                hint=f"run `kvctl events -o {options.output}` to export events in that format",
            )
        self.options = options
        self.out = Output(
            options.output, quiet=options.quiet, color=not options.no_color, shown=self.shown
        )
        self.out.goes_on = goes_on
        self.request_timeout_s = options.timeout or REQUEST_TIMEOUT_S
        """How long one request may take."""
        self.wait_timeout_s = options.timeout or WAIT_TIMEOUT_S
        """How long a command may wait for nodes."""
        self._works_on_cluster = False
        """Whether the command has opened its cluster: others are none of its business."""

    def open_cluster(self) -> tuple[ClusterDirectory, ClusterConfig]:
        """Directory and configuration of an existing cluster, or `ClusterNotFoundError`."""
        self._works_on_cluster = True
        return open_cluster(self.options.cluster)

    def connect(self, at: At = EVERYWHERE, *, r: int | None = None, w: int | None = None) -> Client:
        """A client of the cluster; a context manager.

        `r` and `w`: those of its requests. Raises `InvalidRequestError` if they are above N, or
        if there is a level, too.
        """
        at.refuse_with(r, w)
        self._works_on_cluster = True
        client = kvctl.connect(
            self.options.cluster, timeout_s=self.request_timeout_s, dc=at.dc, level=at.level
        )
        client.check_replicas(r=r, w=w)
        return client

    def cluster(self, *, may_be_new: bool = False) -> Cluster:
        """The cluster that the command means, with all that can be done to it.

        What it waits for is printed on stderr. Raises `ClusterNotFoundError`, unless it
        `may_be_new`.
        """
        self._works_on_cluster = True
        if not may_be_new:
            self.open_cluster()
        caller = Caller("", self.wait_timeout_s, self.out.note, self.out.warn)
        name = choose_cluster(self.options.cluster)
        return kvctl.Cluster(name=name, timeout_s=self.wait_timeout_s, caller=caller)

    def tell(self, error: StoreError) -> ExitCode:
        """Print a failure that does not end the command; the exit code that says the same."""
        return ExitCode(report(error, json=self.out.is_json, cluster=self.options.cluster))

    def shown(self, text: str) -> str:
        """Text with commands in it, as it may be shown: they name the cluster if this one does."""
        return shown_hint(text, self.options.cluster)

    def note_if_stopped(self) -> None:
        """Say so at once where a command would wait without a word for nodes that do not run."""
        cluster = self.cluster()
        if not cluster.running_pids():
            self.out.note(
                f"waiting for cluster {cluster.name!r}, which is not running; "
                "run `kvctl up` to start it"
            )

    def why_unreachable(self, error: ClusterUnreachableError) -> ClusterUnreachableError:
        """The error that says why nobody answers, if that is because nothing runs there."""
        if not self._works_on_cluster:
            return error
        try:
            cluster = self.cluster()
            running, names = cluster.running_pids(), cluster.nodes
        except StoreError:
            return error
        if not running:
            return ClusterUnreachableError(
                f"cluster {cluster.name!r} is not running", hint="run `kvctl up` to start it"
            )
        node = _only_node_in(error.message, names)
        if node is not None and node not in running:
            return ClusterUnreachableError(
                f"{node} is not running", hint=f"run `kvctl start {node}` to start it"
            )
        return error


def _only_node_in(message: str, nodes: Iterable[str]) -> str | None:
    """Return the node that the message mentions, or None if it mentions none or several."""
    mentioned = set(re.findall(r"[\w-]+", message)).intersection(nodes)
    return mentioned.pop() if len(mentioned) == 1 else None


class Command:
    """A function that people call by name."""

    def __init__(self, name: str, function: Callable[..., ExitCode | None]) -> None:
        self.name = name
        self.module = function.__module__
        self.function = function
        self.goes_on = False
        self.diagrams: Sequence[OutputFormat] = ()
        """The diagram formats that the help and shell completion list for this command."""
        text, _, self.examples = (inspect.getdoc(function) or "").partition("\n\nExamples:\n")
        self.summary, _, self.about = text.partition("\n\n")

    @property
    def path(self) -> str:
        """How it is called: `node add`."""
        groups = (name for name, one in COMMANDS.items() if one.is_group)
        group = next((name for name in groups if COMMANDS[name].module == self.module), "")
        return f"{group} {self.name}".strip()

    @cached_property
    def _groups(self) -> dict[str, type[Struct]]:
        hints = get_type_hints(self.function)
        own = {name: one for name, one in hints.items() if isinstance(one, type(Struct))}
        return {**own, "global_options": GlobalOptions}

    @cached_property
    def parameters(self) -> list[Parameter]:
        """All arguments and options, the global ones last."""
        hints = get_type_hints(self.function, include_extras=True)
        found: list[Parameter] = []
        for name, one in list(inspect.signature(self.function).parameters.items())[1:]:
            if name in self._groups:
                found += fields_of(self._groups[name])
            else:
                is_argument = one.kind is not one.KEYWORD_ONLY
                found.append(Parameter(name, hints[name], one.default, is_argument=is_argument))
        for option in fields_of(GlobalOptions):
            lists_diagrams = option.name == "output" and self.diagrams
            found.append(_output_option(self.diagrams) if lists_diagrams else option)
        return found

    def take(self, words: list[str], given: Given) -> list[str]:
        """Note what is given for each option; the other words. Raises `InvalidRequestError`."""
        return take_options(self.path, words, self.parameters, given)

    def read(self, words: list[str], given: Given) -> dict[str, Any]:
        """The value of each parameter. Raises `InvalidRequestError` if the words do not fit."""
        for one in self.parameters:
            if not one.flags and words:
                given[one.name], words = (words, []) if one.takes_many else (words[:1], words[1:])
        if words:
            nodes = known_nodes(given.get("cluster", [None])[-1])
            raise InvalidRequestError(
                f"unexpected argument {words[0]!r}",
                hint=hint_for_more_words(self.path, words[0], nodes),
            )
        for one in self.parameters:
            if one.default is inspect.Parameter.empty and one.name not in given:
                missing = f"missing {'option' if one.flags else 'argument'} {one}"
                raise InvalidRequestError(missing, hint=help_of(self.path))
        return {
            one.name: one.read(given[one.name]) if one.name in given else one.default
            for one in self.parameters
        }

    def run(self, words: list[str], given: Given) -> ExitCode | None:
        """Run it with these arguments. Raises `InvalidRequestError` if they do not fit."""
        values = self.read(words, given)
        for name, group in self._groups.items():
            values[name] = group(**{one: values.pop(one) for one in group.__struct_fields__})
        options = values.pop("global_options")
        invocation = Invocation(options, goes_on=self.goes_on, draws=bool(self.diagrams))
        try:
            return self.function(invocation, **values)
        except ClusterUnreachableError as error:
            raise invocation.why_unreachable(error) from error


_registered: list[Command] = []


def commands_in(module: str) -> dict[str, Command]:
    """The commands of a module, which is imported for that."""
    import_module(module)
    return {one.name: one for one in _registered if one.module == module}


def all_commands() -> Iterator[Command]:
    """Every command there is; imports all of them."""
    for module in dict.fromkeys(entry.module for entry in COMMANDS.values()):
        yield from commands_in(module).values()


Parameters = ParamSpec("Parameters")
CommandFunction = Callable[Concatenate[Invocation, Parameters], ExitCode | None]


def command(
    name: str, *, goes_on: bool = False, draws: bool | Sequence[OutputFormat] = False
) -> Callable[[CommandFunction[Parameters]], CommandFunction[Parameters]]:
    """Register a function as a command.

    The docstring is the help text: its first line is the summary, and its examples are shown below
    the options. The function returns its exit code, if that is not 0.

    `goes_on`: a closed stdout does not end the command. This is for commands that change something,
    and for those whose exit code is the answer. `draws`: the diagram formats that the command can
    print, or True for all of them.
    """

    def register(function: CommandFunction[Parameters]) -> CommandFunction[Parameters]:
        made = Command(name, function)
        made.goes_on = goes_on
        made.diagrams = DIAGRAMS if draws is True else draws or ()
        _registered.append(made)
        return function

    return register
