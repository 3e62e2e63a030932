"""The context in which a command runs: its global options, output, engine and clients."""

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from typing import TYPE_CHECKING

from kvctl.cli.error_handler import hint_with_cluster, redact_url, report_exception
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.options import DEFAULT_DC_OPTIONS, DcOptions
from kvctl.cli.parameters import AFTER_OPTIONS, RawValues
from kvctl.cli.registration import load_commands
from kvctl.cli.registry import COMMANDS
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.registry import open_engine
from kvctl.errors import ExitCode
from kvctl.paths import choose_cluster, cluster_names
from kvctl.terminal.output import DIAGRAM_FORMATS, Output
from kvctl.terminal.progress import delayed_progress
from kvctl.text.command_hints import NO_WILDCARDS
from kvctl_node.advice import Advice, Hint, Words, command_arguments
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.shell_quoting import shell_join

if TYPE_CHECKING:
    from kvctl.client import Client, KeyValueClient
    from kvctl.cluster.engine import BuiltinEngine
    from kvctl.engine.base import Engine


REQUEST_TIMEOUT_S = 5.0
"""The request timeout when `--timeout` is not given."""

WAIT_TIMEOUT_S = 30.0
"""The time to wait for nodes when `--timeout` is not given."""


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
        """Create the context. See `registration.command` for `ignore_broken_pipe`.

        If `engine` is given, the command runs on it instead of on the selected cluster. `given` has
        the command line's raw values, for `suggest`.

        Raises `InvalidRequestError` if the command does not support the requested output format.
        """
        if options.output in DIAGRAM_FORMATS and not supports_diagrams:
            raise InvalidRequestError(
                f"this command does not support -o {options.output}",
                hint=Advice(
                    "run {} to export events in that format", ("events", "-o", options.output)
                ),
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
        self.batch_line: int | None = None
        """The command's line number, if it is part of a batch. It then has no standard input."""
        self._given = given or {}
        self._engine = engine
        self._owns_engine = engine is None
        self._cluster = options.cluster

    @property
    def engine(self) -> Engine:
        """The engine of the selected cluster, which reports its progress on stderr."""
        return self._engine or self.open_engine()

    @property
    def used_engine(self) -> Engine | None:
        """The engine, or None if the command has not opened its cluster."""
        return self._engine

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
    ) -> AbstractContextManager[KeyValueClient]:
        """Return a context manager that provides a client for the cluster.

        `r` and `w` are the quorums that the command will request. Raises `InvalidRequestError` if
        they exceed N or are combined with a consistency level.
        """
        at.reject_explicit_quorums(r, w)
        client = self.engine.connect(timeout_s=self.request_timeout_s, dc=at.dc, level=at.level)
        _check_replicas(client, r, w)
        if note_failovers:
            self.note_failovers(client)
        return client

    def connect_builtin(
        self,
        at: DcOptions = DEFAULT_DC_OPTIONS,
        *,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> Client:
        """Like `connect`, for a command whose capability only the built-in engine has."""
        at.reject_explicit_quorums(r, w)
        client = self.builtin().connect(timeout_s=self.request_timeout_s, dc=at.dc, level=at.level)
        _check_replicas(client, r, w)
        self.note_failovers(client)
        return client

    def note_failovers(self, client: KeyValueClient) -> None:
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

        return BuiltinEngine.of(self.engine)

    def report_error(self, error: StoreError) -> ExitCode:
        """Print an error without ending the command, and return the matching exit code."""
        return ExitCode(
            report_exception(
                error, json=self.out.is_json, cluster=self.options.cluster, line=self.batch_line
            )
        )

    def with_cluster_option(self, text: Hint) -> str:
        """Add this invocation's `-c` option, if any, to the commands that `text` suggests."""
        return hint_with_cluster(text, self.options.cluster)

    def suggest(self, name: str, *operands: str, options: Sequence[str] = ()) -> Words:
        """Return the command NAME for `Advice`, with each given option that NAME accepts.

        `options` are added, and replace given options with the same flag. Passwords are removed.
        `-c` is left to the display.
        """
        group, _, last = name.rpartition(" ")
        words = list(options)
        for param in load_commands(COMMANDS[group or last].module)[last].parameters:
            if not param.flags or param.name == "cluster" or {*param.flags} & {*options}:
                continue
            for value in self._given.get(param.name, ()):
                shown = redact_url(value) if param.name == "target" else value
                words += [str(param)] if param.kind is bool else [str(param), shown]
        return command_arguments(name, operands, words)

    def raw_values(self, name: str) -> Sequence[str]:
        """Return a parameter's values as they were typed, or none if it has its default."""
        return self._given.get(name, ())

    def words_before_separator(self, *names: str) -> list[str]:
        """Return the values of the last positional parameters, except for those after `--`."""
        words = [word for name in names for word in self.raw_values(name)]
        return words[: max(len(words) - len(self.raw_values(AFTER_OPTIONS)), 0)]

    def is_pattern(self, prefix: bytes) -> bool:
        """Return True if a prefix contains `*`, unless it follows `--` and is thus literal."""
        return b"*" in prefix and os.fsdecode(prefix) not in self.raw_values(AFTER_OPTIONS)

    def reject_pattern(self, name: str, prefix: bytes, flag: str = "") -> None:
        """Raise `InvalidRequestError` if a prefix for which no key was found is a pattern.

        `name` is the command. `flag` is the option that takes the prefix, if it is not a positional
        argument.
        """
        if not self.is_pattern(prefix):
            return
        text = os.fsdecode(prefix)
        literal = text.rstrip("*")
        if "*" in literal or (flag and not literal):  # No prefix matches the same keys.
            scan = command_arguments("scan", [text.partition("*")[0]], ["--keys-only"])
            hint = Advice("run {} to list the candidates", scan)
        elif flag:
            hint = Advice("run {} instead", self.suggest(name, options=[flag, literal]))
        else:
            hint = Advice("run {} instead", self.suggest(name, *filter(None, [literal])))
        ending = f"end the command with `{shell_join(flag, '--', text)}`"
        escape = f"{ending if flag else 'put `--` before the prefix'} if you mean the character"
        raise InvalidRequestError(NO_WILDCARDS, hint=Advice.join(hint, escape, separator=", or "))

    def note_if_stopped(self) -> None:
        """Print a note if no nodes are running, so that a waiting command does not seem to hang."""
        running = self.engine.running_nodes()
        if running is not None and not running:
            self.out.note(
                Advice(
                    "waiting for cluster {name!r}, which is not running; run {} to start it",
                    ("up",),
                    name=self.engine.name,
                )
            )


def _check_replicas(client: KeyValueClient, r: Quorum | None, w: Quorum | None) -> None:
    """Validate the quorums, and close the client if they are invalid."""
    with ExitStack() as on_error:
        on_error.push(client)
        client.check_replicas(r=r, w=w)
        on_error.pop_all()
