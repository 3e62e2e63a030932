"""Command registration, and the context in which a command runs.

The `command` decorator registers a function as a command. The function's first parameter receives
the `Invocation`, and the others are parsed from the command line as described in `parameters`.

Global options may come before or after the command name (`kvctl -o json get k` or
`kvctl get k -o json`). If one is repeated, the last value wins.
"""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import cache, cached_property, partial
from importlib import import_module
from typing import TYPE_CHECKING, Annotated, Any, Concatenate, ParamSpec, get_type_hints

from msgspec import Struct

from kvctl.cli.error_handler import hint_with_cluster, redact_url, report_exception
from kvctl.cli.options import DEFAULT_DC_OPTIONS, DcOptions, complete_clusters, known_nodes
from kvctl.cli.parameters import Parameter, RawValues, Seconds, Unlisted
from kvctl.cli.registry import COMMANDS
from kvctl.cli.suggestions import hint_for_extra_argument, usage_hint
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import Capability, UnsupportedError
from kvctl.engine.registry import open_engine
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.paths import choose_cluster, cluster_names
from kvctl.terminal.output import DIAGRAM_FORMATS, Output, OutputFormat
from kvctl.terminal.progress import delayed_progress
from kvctl.text.command_hints import kvctl_command
from kvctl.text.dashes import SubstitutedDash, find_substituted_dash
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.client import Client, KeyValueClient
    from kvctl.cluster.engine import BuiltinEngine
    from kvctl.engine.base import Engine

REQUEST_TIMEOUT_S = 5.0
"""The request timeout when `--timeout` is not given."""
WAIT_TIMEOUT_S = 30.0
"""The time to wait for nodes when `--timeout` is not given."""


class GlobalOptions(Struct, frozen=True):
    """Options that every command accepts."""

    cluster: Annotated[
        str | None,
        *("-c", "--cluster", "NAME"),
        "Cluster to use (default: $KVCTL_CLUSTER, or the only cluster if there is just one).",
        complete_clusters,
    ] = None
    output: Annotated[
        OutputFormat | None,
        *("-o", "--output"),
        "Output format: `table` for aligned columns (the default on a terminal), `plain` for "
        "tab-separated rows (the default in a pipe), `json` for a JSON document, or `jsonl` for "
        "one JSON document per item.",
        Unlisted(DIAGRAM_FORMATS),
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
    description = " ".join(
        ["Output format, including diagrams.", *(_DIAGRAM_HELP[name] for name in diagrams)]
    )
    unlisted = Unlisted([name for name in DIAGRAM_FORMATS if name not in diagrams])
    return Parameter(
        "output", Annotated[OutputFormat, "-o", "--output", description, unlisted], None
    )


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
) -> list[str]:
    """Add each option's raw values to `given`, and return the positional arguments.

    If `interspersed` is false, parsing stops at the first positional argument. Raises
    `InvalidRequestError` if an option is unknown or lacks a value.
    """
    if not any(word.startswith("-") for word in (words if interspersed else words[:1])):
        return words
    from kvctl.cli.typer_adapter import read_options  # noqa: PLC0415 - Typer is a third of a `get`'s run time

    flagged = [option for option in options if option.flags]
    return read_options(command, list(words), flagged, given, interspersed=interspersed)


OptionParser = Callable[[str, list[str], Iterable[Parameter], RawValues], list[str]]
"""A function like `extract_options`."""


class Invocation:
    """The context of a running command: its global options, output and engine."""

    def __init__(
        self,
        options: GlobalOptions,
        *,
        ignore_broken_pipe: bool = False,
        supports_diagrams: bool = False,
        engine: Engine | None = None,
        given: RawValues | None = None,
    ) -> None:
        """Create the context. See `command` for the meaning of `ignore_broken_pipe`.

        If `engine` is given, the command runs on it instead of on the selected cluster. `given` has
        the command line's raw values, for `suggest`.

        Raises `InvalidRequestError` if the command does not support the requested output format.
        """
        if options.output in DIAGRAM_FORMATS and not supports_diagrams:
            raise InvalidRequestError(
                f"this command does not support -o {options.output}",
                hint=f"run `kvctl events -o {options.output}` to export events in that format",
            )
        self.options = options
        self.out = Output(
            options.output,
            quiet=options.quiet,
            color=not options.no_color,
            rewrite_message=self.with_cluster_option,
        )
        self.out.ignore_broken_pipe = ignore_broken_pipe
        self.request_timeout_s = options.timeout or REQUEST_TIMEOUT_S
        """The timeout for a single request."""
        self.wait_timeout_s = options.timeout or WAIT_TIMEOUT_S
        """The maximum time to wait for nodes."""
        self._given = given or {}
        self._engine = engine
        self._owns_engine = engine is None
        self._cluster = options.cluster

    @property
    def engine(self) -> Engine:
        """The engine of the selected cluster, which reports its progress on stderr."""
        return self._engine or self.open_engine()

    def open_engine(self, name: str | None = None) -> Engine:
        """Open the selected cluster with the engine `name`, which defaults to the cluster's own."""
        self.close()
        caller = Caller(
            "",
            self.wait_timeout_s,
            self.out.note,
            self.out.warn,
            partial(delayed_progress, enabled=not self.options.quiet),
            extends_timeout=not self.options.timeout,
        )
        options = EngineOptions(self._cluster, self.wait_timeout_s, caller)
        self._engine, self._owns_engine = open_engine(options, name), True
        return self._engine

    def pin_cluster(self) -> str | None:
        """Infer the cluster now, keep it for the rest of the command, and return its name.

        Creating or deleting other clusters then no longer changes the selection. This closes
        `engine`, which is reopened on its next use. Returns None, and does nothing, if the cluster
        was selected explicitly or no cluster exists.
        """
        if not self._owns_engine or self.options.cluster or os.environ.get("KVCTL_CLUSTER"):
            return None
        if not cluster_names():
            return None
        self._cluster = choose_cluster(self._cluster)
        self.close()
        self._engine = None
        return self._cluster

    def close(self) -> None:
        """Close the engine, unless it was passed to the constructor."""
        if self._engine is not None and self._owns_engine:
            self._engine.close()

    def connect(
        self,
        at: DcOptions = DEFAULT_DC_OPTIONS,
        *,
        r: Quorum | None = None,
        w: Quorum | None = None,
        note_failovers: bool = True,
    ) -> KeyValueClient:
        """Return a client for the cluster, to be used as a context manager.

        `r` and `w` are the quorums that the command will request. Raises `InvalidRequestError` if
        they exceed N or are combined with a consistency level.
        """
        at.reject_explicit_quorums(r, w)
        client = self.engine.connect(timeout_s=self.request_timeout_s, dc=at.dc, level=at.level)
        _check_replicas(client, r, w)
        if note_failovers:
            self._note_failovers(client)
        return client

    def connect_builtin(
        self, at: DcOptions = DEFAULT_DC_OPTIONS, *, r: Quorum | None = None
    ) -> Client:
        """Like `connect`, for a command whose capability only the built-in engine has."""
        at.reject_explicit_quorums(r, None)
        client = self.builtin().connect(timeout_s=self.request_timeout_s, dc=at.dc, level=at.level)
        _check_replicas(client, r, None)
        self._note_failovers(client)
        return client

    def _note_failovers(self, client: KeyValueClient) -> None:
        """Print a note the first time that another data center provides a local quorum."""
        from kvctl.client.client import watch_failovers  # noqa: PLC0415 - help needs no client

        def note(local_dc: str, remote_dc: str) -> None:
            self.out.note(
                f"failed over from data center {local_dc} to {remote_dc}: a read in either can "
                "miss writes that were acknowledged in the other"
            )

        watch_failovers(client, note)

    def builtin(self) -> BuiltinEngine:
        """Return the engine, or raise `UnsupportedError` if it is not the built-in one."""
        from kvctl.cluster.engine import BuiltinEngine  # noqa: PLC0415 - help needs no engine

        engine = self.engine
        if not isinstance(engine, BuiltinEngine):
            raise engine.unsupported("this operation")
        return engine

    def report_error(self, error: StoreError) -> ExitCode:
        """Print an error without ending the command, and return the matching exit code."""
        return ExitCode(
            report_exception(error, json=self.out.is_json, cluster=self.options.cluster)
        )

    def with_cluster_option(self, text: str) -> str:
        """Add this invocation's `-c` option, if any, to the commands that `text` suggests."""
        return hint_with_cluster(text, self.options.cluster)

    def suggest(self, name: str, *operands: str, options: Sequence[str] = ()) -> str:
        """Return the command `kvctl NAME` for a hint, with each given option that NAME accepts.

        `options` are added, and replace given options with the same flag. Passwords are removed.
        `-c` is left to `with_cluster_option`, which every hint passes through.
        """
        group, _, last = name.rpartition(" ")
        words = list(options)
        for param in load_commands(COMMANDS[group or last].module)[last].parameters:
            if not param.flags or param.name == "cluster" or {*param.flags} & {*options}:
                continue
            for value in self._given.get(param.name, ()):
                shown = redact_url(value) if param.name == "target" else value
                words += [str(param)] if param.kind is bool else [str(param), shown]
        return kvctl_command(name, *operands, options=words)

    def raw_values(self, name: str) -> Sequence[str]:
        """Return a parameter's values as they were typed, or none if it has its default."""
        return self._given.get(name, ())

    def warn_if_pattern(self, name: str, prefix: bytes, flag: str = "") -> None:
        """Warn if the prefix of the command `name` contains `*`, and suggest what works.

        `flag` is the option that takes the prefix, if it is not a positional argument.
        """
        text = os.fsdecode(prefix)
        literal = text.rstrip("*")
        if "*" not in text:
            return
        if "*" in literal or (flag and not literal):  # No prefix matches the same keys.
            scan = kvctl_command("scan", text.partition("*")[0], options=["--keys-only"])
            hint = f"run `{scan}` to list the candidates"
        elif flag:
            hint = f"run `{self.suggest(name, options=[flag, literal])}` instead"
        else:
            hint = f"run `{self.suggest(name, *filter(None, [literal]))}` instead"
        self.out.warn("wildcards are not supported: `*` in a prefix matches only itself", hint)

    def note_if_stopped(self) -> None:
        """Print a note if no nodes are running, so that a waiting command does not seem to hang."""
        running = self.engine.running_nodes()
        if running is not None and not running:
            self.out.note(
                f"waiting for cluster {self.engine.name!r}, which is not running; "
                "run `kvctl up` to start it"
            )

    def diagnose_unreachable(self, error: ClusterUnreachableError) -> ClusterUnreachableError:
        """Return a more specific error if the cluster or node turns out not to be running.

        Otherwise return `error` unchanged.
        """
        engine = self._engine
        if engine is None:  # The command has not used its cluster.
            return error
        try:
            running = engine.running_nodes()
            if running is None:
                return error
            names = engine.config.names
        except StoreError:
            return error
        if not running:
            return ClusterUnreachableError(
                f"cluster {engine.name!r} is not running", hint="run `kvctl up` to start it"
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
    """A registered command: its function, parameters and help text."""

    def __init__(self, name: str, function: Callable[..., ExitCode | None]) -> None:
        self.name = name
        self.module = function.__module__
        self.function = function
        self.ignore_broken_pipe = False
        self.needs: Capability | None = None
        """The capability that the engine must have, or None if the command needs no cluster."""
        self.unless: str | None = None
        """An option that makes the command use something other than the selected cluster."""
        self.diagrams: Sequence[OutputFormat] = ()
        """The diagram formats that the help and shell completion list for this command."""
        self.parser: OptionParser | None = None
        """The function to use instead of `extract_options`, which accepts options anywhere."""
        text, _, self.examples = (inspect.getdoc(function) or "").partition("\n\nExamples:\n")
        self.summary, _, self.description = text.partition("\n\n")

    @property
    def path(self) -> str:
        """The full command name including its group, such as `node add`."""
        groups = (name for name, entry in COMMANDS.items() if entry.is_group)
        group = next((name for name in groups if COMMANDS[name].module == self.module), "")
        return f"{group} {self.name}".strip()

    @cached_property
    def _groups(self) -> dict[str, type[Struct]]:
        hints = get_type_hints(self.function)
        groups = {name: hint for name, hint in hints.items() if isinstance(hint, type(Struct))}
        return {**groups, "global_options": GlobalOptions}

    @cached_property
    def parameters(self) -> list[Parameter]:
        """All arguments and options, with the global options last."""
        hints = get_type_hints(self.function, include_extras=True)
        parameters: list[Parameter] = []
        for name, parameter in list(inspect.signature(self.function).parameters.items())[1:]:
            if name in self._groups:
                parameters += group_parameters(self._groups[name])
            else:
                is_argument = parameter.kind is not parameter.KEYWORD_ONLY
                parameters.append(
                    Parameter(name, hints[name], parameter.default, is_argument=is_argument)
                )
        for option in group_parameters(GlobalOptions):
            lists_diagrams = option.name == "output" and self.diagrams
            parameters.append(_output_option(self.diagrams) if lists_diagrams else option)
        return parameters

    def parse_options(self, words: list[str], given: RawValues) -> list[str]:
        """Add the options in `words` to `given`, and return the positional arguments.

        Raises `InvalidRequestError` if an option is unknown or lacks a value.
        """
        parser = self.parser or extract_options
        return parser(self.path, words, self.parameters, given)

    def parse_values(self, words: list[str], given: RawValues) -> dict[str, Any]:
        """Bind the positional arguments, and return the converted value of every parameter.

        Raises `InvalidRequestError` if an argument is missing, unexpected or invalid.
        """
        for param in self.parameters:
            if not param.flags and words:
                given[param.name], words = (
                    (words, []) if param.is_variadic else (words[:1], words[1:])
                )
        if words:
            nodes = known_nodes(given.get("cluster", [None])[-1])
            raise InvalidRequestError(
                f"unexpected argument {words[0]!r}",
                hint=hint_for_extra_argument(self.path, words[0], nodes),
            )
        for param in self.parameters:
            if param.default is inspect.Parameter.empty and param.name not in given:
                missing = f"missing {'option' if param.flags else 'argument'} {param}"
                raise InvalidRequestError(missing, hint=usage_hint(self.path))
        return {
            param.name: param.parse(given[param.name]) if param.name in given else param.default
            for param in self.parameters
        }

    def parse_arguments(self, words: list[str], given: RawValues) -> dict[str, Any]:
        """Like `parse_values`, but collect the options of each group into its Struct."""
        try:
            values = self.parse_values(words, given)
        except InvalidRequestError as error:
            if dash := self._find_dash(words):
                raise InvalidRequestError(dash.message, hint=dash.hint) from error
            raise
        for name, group in self._groups.items():
            values[name] = group(**{field: values.pop(field) for field in group.__struct_fields__})
        return values

    def _find_dash(self, words: list[str]) -> SubstitutedDash | None:
        flags = [flag for param in self.parameters for flag in param.flags]
        return find_substituted_dash(words, flags)

    def check_capabilities(self, engine: Engine, given: Container[str]) -> None:
        """Raise `UnsupportedError` if the engine cannot run this command with these parameters."""
        if self.needs is None:
            return
        engine.require(self.needs, f"`kvctl {self.path}`")
        for param in self.parameters:
            if param.needs is not None and param.name in given:
                engine.require(param.needs, f"`kvctl {self.path} {param}`")

    def _require_support(self, invocation: Invocation, given: RawValues) -> None:
        """Like `check_capabilities`, but suggest `--target` if it would accept a rejected URL."""
        engine = invocation.engine
        try:
            self.check_capabilities(engine, given)
        except UnsupportedError as error:
            if self.unless == "target" and "://" in engine.name:
                rerun = invocation.suggest(self.path, options=["--target", engine.name])
                error.hint = f"run `{rerun}` if you intend to use this cluster"
            raise

    def run(
        self, words: list[str], given: RawValues, engine: Engine | None = None
    ) -> ExitCode | None:
        """Convert the arguments and call the command function, on `engine` if one is given.

        Raises `InvalidRequestError` if the arguments are invalid or the engine cannot run them.
        """
        values = self.parse_arguments(words, given)
        options = values.pop("global_options")
        invocation = Invocation(
            options,
            ignore_broken_pipe=self.ignore_broken_pipe,
            supports_diagrams=bool(self.diagrams),
            engine=engine,
            given=given,
        )
        if dash := self._find_dash(words):  # It may really be a key or a value.
            invocation.out.warn(dash.message, dash.hint)
        for param in self.parameters:
            if warning := param.repetition_warning(given.get(param.name, ())):
                invocation.out.warn(warning, param.repetition_hint)
        try:
            with _lock_timeout(options.timeout):
                if self.needs is not None and self.unless not in given:
                    self._require_support(invocation, given)
                return self.function(invocation, **values)
        except ClusterUnreachableError as error:
            raise invocation.diagnose_unreachable(error) from error
        finally:
            invocation.close()


@contextmanager
def _lock_timeout(timeout_s: float | None) -> Iterator[None]:
    """Apply `--timeout`, if it was given, to the waits for the registry's lock in the block."""
    with ExitStack() as stack:
        if timeout_s:
            from kvctl.paths.lock import command_timeout_s  # noqa: PLC0415 - fast startup

            token = command_timeout_s.set(timeout_s)
            stack.callback(command_timeout_s.reset, token)
        yield


_registered: list[Command] = []


def load_commands(module: str) -> dict[str, Command]:
    """Import a module and return its commands by name."""
    import_module(module)
    return {
        registered.name: registered for registered in _registered if registered.module == module
    }


def all_commands() -> Iterator[Command]:
    """Yield every command, importing all command modules."""
    for module in dict.fromkeys(entry.module for entry in COMMANDS.values()):
        yield from load_commands(module).values()


Parameters = ParamSpec("Parameters")
CommandFunction = Callable[Concatenate[Invocation, Parameters], ExitCode | None]


def command(
    name: str,
    *,
    needs: Capability | None = None,
    unless: str | None = None,
    ignore_broken_pipe: bool = False,
    diagrams: bool | Sequence[OutputFormat] = False,
    parser: OptionParser | None = None,
) -> Callable[[CommandFunction[Parameters]], CommandFunction[Parameters]]:
    """Return a decorator that registers a function as a command.

    The function's docstring is the help text: the first line is the summary, and the examples are
    shown below the options. The function returns an exit code, or None for success.

    `needs` is the capability that the cluster's engine must have. It is not checked if the option
    named `unless` is given.

    Set `ignore_broken_pipe` to keep the command running after stdout is closed. Use it for commands
    that make changes or whose exit code is their result. `diagrams` lists the diagram formats that
    the command can print, or is True for all of them. `parser` replaces `extract_options`.
    """

    def register(function: CommandFunction[Parameters]) -> CommandFunction[Parameters]:
        definition = Command(name, function)
        definition.needs, definition.unless = needs, unless
        definition.ignore_broken_pipe = ignore_broken_pipe
        definition.parser = parser
        definition.diagrams = DIAGRAM_FORMATS if diagrams is True else diagrams or ()
        _registered.append(definition)
        return function

    return register


def _check_replicas(client: KeyValueClient, r: Quorum | None, w: Quorum | None) -> None:
    """Validate the quorums, and close the client if they are invalid."""
    with ExitStack() as on_error:
        on_error.push(client)
        client.check_replicas(r=r, w=w)
        on_error.pop_all()
