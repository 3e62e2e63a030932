"""How `kvctl config` names, displays and changes the settings of each engine.

kvctl knows every setting of the built-in engine. Those of another server, such as Cassandra, are
opaque names and values, which that engine validates itself.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import msgspec

from kvctl.cli.context import Invocation
from kvctl.cli.options import split_settings
from kvctl.cli.render.config_summary import show_config_summary
from kvctl.cli.settings.names import (
    full_name,
    join_pairs,
    parse_changes,
    parse_settings,
    possible_settings,
)
from kvctl.cluster.config.explain import may_miss_earlier_writes
from kvctl.cluster.config.quorum_overlap import describe_allow_stale, stale_reads_note
from kvctl.cluster.config.value_check import check_values
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.config_diff import CHANGEABLE, setting_values
from kvctl.engine.roles import Settings
from kvctl.errors import ClusterNotFoundError, ExitCode
from kvctl.schemas.settings import ServerSettingsDocument
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.command_hints import quote_prefixes
from kvctl.text.write_waits import ignored_quorums_note, slow_write_notes
from kvctl_node.advice import Advice


class ServerDialect:
    """The settings of a server whose names kvctl does not know."""

    edit_header = (
        "# Cassandra settings, which take effect when each node restarts. "
        "Add a line for any other setting.\n"
        "# Unchanged and deleted lines keep their current values. "
        "The value `default` removes a setting.\n"
    )

    def __init__(self, run: Invocation) -> None:
        self.run = run

    @property
    def engine(self) -> Settings:
        return Settings.of(self.run.engine)

    def format_value(self, value: object) -> str:
        if value is None or isinstance(value, bool):
            return msgspec.json.encode(value).decode()  # as in YAML
        return quote_prefixes(value) if isinstance(value, tuple) else str(value)

    def table(self, values: Mapping[str, object]) -> Table:
        rows = [(name, self.format_value(value)) for name, value in values.items()]
        return Table(("SETTING", "VALUE"), rows)

    def show(self) -> None:
        """Print all settings."""
        values = self.engine.settings()
        self.run.out.result(ServerSettingsDocument(dict(values)), self.table(values))

    def full_names(self, names: Sequence[str]) -> Sequence[str]:
        """Return the settings that the arguments of `config get` refer to."""
        return names

    def precheck_names(self, names: Sequence[str]) -> None:
        """Reject a name that no cluster has."""

    def parse_changes(self, words: Sequence[str]) -> Mapping[str, str]:
        """Return the values that the arguments of `config set` assign, by setting name."""
        return split_settings(join_pairs(words))

    def precheck_changes(self, words: Sequence[str]) -> None:
        """Reject an assignment that no cluster accepts."""
        self.parse_changes(words)

    def editable(self, values: Mapping[str, str]) -> Mapping[str, str]:
        """Return the settings that `config edit` offers, given the text of every value."""
        return {name: text or "default" for name, text in values.items()}

    def parse_edited(self, lines: Sequence[str], existing: Collection[str]) -> Mapping[str, str]:
        """Return the values that the lines of an edited file assign, by setting name."""
        return split_settings(lines)

    def apply(self, settings: Mapping[str, str]) -> ExitCode:
        """Apply the settings and print the result. Return exit code 1 if a node did not confirm."""
        run = self.run
        change = self.engine.change_settings(settings)
        run.out.action_result(change, self.table(settings))
        if change.at_start and run.engine.running_nodes():
            run.out.note("the change takes effect when each node restarts")
            run.out.note(Advice("hint: run {} to apply it now", ("restart", "--all")))
        return ExitCode.DONE


class BuiltinDialect(ServerDialect):
    """The settings of the built-in engine, which have short names and known effects."""

    edit_header = (
        "# Cluster settings. Unchanged and deleted lines keep their current values.\n"
        "# quorum.*, allow_stale and autoscale.* take effect immediately; "
        "others when each node restarts.\n"
    )

    def format_value(self, value: object) -> str:
        return quote_prefixes(value) if isinstance(value, tuple) else str(value)

    def show(self) -> None:
        if self.run.out.format is OutputFormat.TABLE:
            show_config_summary(self.run)
        else:
            self.run.out.result(self.engine.config, self.table(self.engine.settings()))

    def full_names(self, names: Sequence[str]) -> Sequence[str]:
        existing = self.engine.settings()
        return [full_name(name, existing) for name in names]

    def precheck_names(self, names: Sequence[str]) -> None:
        for name in names:
            full_name(name, possible_settings(names))

    def parse_changes(self, words: Sequence[str]) -> Mapping[str, str]:
        existing: Collection[str] = ()
        # A usage error takes precedence over a missing cluster, which `apply` reports afterward.
        with suppress(ClusterNotFoundError):
            existing = self.engine.settings()
        return parse_changes(words, existing)

    def precheck_changes(self, words: Sequence[str]) -> None:
        check_values(parse_changes(words, possible_settings(words)))

    def editable(self, values: Mapping[str, str]) -> Mapping[str, str]:
        return {name: values[name] for name in CHANGEABLE.values()}

    def parse_edited(self, lines: Sequence[str], existing: Collection[str]) -> Mapping[str, str]:
        return parse_settings(lines, CHANGEABLE, existing)

    def apply(self, settings: Mapping[str, str]) -> ExitCode:
        run = self.run
        before = run.engine.config
        change = self.engine.change_settings(settings)
        quorum, deferred = change.quorum, change.at_start or {}
        # The nodes do not read the autoscaler's settings.
        needs_start = {name for name in deferred if not name.startswith("autoscale.")}
        for name, value in deferred.items():
            when = " (takes effect when each node restarts)" if name in needs_start else ""
            run.out.note(f"{name} changed from {setting_values(before)[name]} to {value}{when}")
        if needs_start:
            run.out.note(
                Advice("hint: run {} to apply the change now", ("restart", "--all", "--rolling"))
            )
        if change.unconfirmed:
            run.out.warn(
                f"{', '.join(change.unconfirmed)} did not confirm the new settings",
                hint=Advice(
                    "run {} to apply them; nodes load the saved settings at startup",
                    ("restart", *change.unconfirmed),
                ),
            )
        if settings.keys() & {"quorum.r", "quorum.w"} and (
            note := ignored_quorums_note(before.level)
        ):
            run.out.note(note)
        if may_miss_earlier_writes(before.quorum, quorum):
            run.out.note(
                f"R+W = {quorum.r + quorum.w} > N = {quorum.n} applies only to new writes; reads "
                "can miss earlier writes until the replicas converge"
            )
            run.out.note(
                Advice(
                    "hint: run {} to wait until the replicas have converged", ("wait", "converged")
                )
            )
        sets_quorum = any(name.startswith("quorum.") for name in settings)
        if sets_quorum:
            after = msgspec.structs.replace(before, quorum=quorum)
            if note := stale_reads_note(after):
                run.out.note(note)
            for note in slow_write_notes(after):
                run.out.note(note)
        if "allow_stale" in settings:
            run.out.note(describe_allow_stale(run.engine.config))
        confirmed_by = ",".join(change.confirmed) or "-"
        row = (str(quorum.n), str(quorum.r), str(quorum.w), quorum.mode, confirmed_by)
        table = Table((">N", ">R", ">W", "MODE", "CONFIRMED BY"), [row])
        if (
            not sets_quorum and run.out.format is OutputFormat.TABLE
        ):  # Scripts rely on the quorum row.
            table = self.table(self.engine.settings(*settings))
        run.out.action_result(change, table)
        return ExitCode.NO if change.unconfirmed else ExitCode.DONE


def dialect_of(run: Invocation) -> ServerDialect:
    """Return the dialect of the selected cluster's engine."""
    return BuiltinDialect(run) if isinstance(run.engine, BuiltinEngine) else ServerDialect(run)
