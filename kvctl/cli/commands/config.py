"""`kvctl config`: validate, show, change and explain cluster settings.

R, W, the quorum mode, `allow_stale` and autoscaling settings change immediately. All other settings
take effect when each node next starts. An engine without default quorums (Cassandra) has its own
setting names, which it validates itself.
"""

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import UNSET

from kvctl.cli.context import Invocation
from kvctl.cli.options import STDIN_PATH, complete_settings, read_config_file, split_settings
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.config_summary import show_config_summary
from kvctl.cli.render.guarantees import describe_guarantees, guarantee_rows
from kvctl.cli.suggestions import equivalent_hint
from kvctl.cluster.config.explain import explain as explain_quorum
from kvctl.cluster.config.explain import explain_levels, may_miss_earlier_writes
from kvctl.cluster.config.quorum_overlap import (
    describe_allow_stale,
    reads_fall_back,
    stale_reads_note,
)
from kvctl.cluster.config.value_check import check_values
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.config_diff import (
    CHANGEABLE,
    EXPLAINED,
    PREFIXES_HINT,
    reject_identity_fields,
    setting_names,
    setting_values,
    with_setting,
)
from kvctl.engine.roles import Settings
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterNotFoundError, ContradictionError, ExitCode, KvctlError
from kvctl.health.quorum_summary import describe_configured_sizes
from kvctl.paths import open_cluster
from kvctl.schemas.settings import ConfigCheckDocument, ServerSettingsDocument, SettingDocument
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.command_hints import quote_prefixes
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import join_with_and, split_list
from kvctl.text.write_waits import ignored_quorums_note, slow_write_notes
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.config.dc_defaults import overlap_warnings
from kvctl_node.config.loader import ConfigFile
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.config.permissions import is_missing
from kvctl_node.config.sections import default_durability
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError, InvalidRequestError, StoreError

_IMPLIED_SECTIONS = ("", "quorum.", "storage.", "nodes.")
_HINT_SETTINGS_MAX = 8
"""The maximum number of setting names to list in a hint."""
_EDIT_HEADER = """\
# Cluster settings. Unchanged and deleted lines keep their current values.
# quorum.*, allow_stale and autoscale.* take effect immediately; others when each node restarts.
"""
_SERVER_EDIT_HEADER = """\
# Cassandra settings, which take effect when each node restarts. Add a line for any other setting.
# Unchanged and deleted lines keep their current values. The value `default` removes a setting.
"""


class EditorError(KvctlError):
    """The editor could not be run, exited with an error, or saved an unreadable file."""


class CheckFailedError(KvctlError):
    """The configuration file failed validation."""

    exit_code = ExitCode.NO


@command("check")
def check(
    run: Invocation,
    file: Annotated[
        Path, "FILE", "Configuration file in TOML or JSON format, or - for standard input."
    ],
) -> None:
    """Validate a configuration file without starting a cluster.

    Prints the problem and exits with code 1 if `kvctl up --config` would reject the file. The
    output of `kvctl config show -o json` passes, but applies only to the cluster that it came from.

    Examples:
      kvctl config check sample_configs/three.toml
    """
    if file != STDIN_PATH and (file.is_dir() or is_missing(file)):
        raise InvalidRequestError(f"file not found: {file}")
    try:
        config = _check_as_up_would(run, read_config_file(file))
    except (ConfigError, ContradictionError) as error:
        raise CheckFailedError(error.message, hint=error.advice) from error
    for warning in overlap_warnings(config):
        run.out.warn(warning)
    quorum = config.quorum
    summary = f"{describe_configured_sizes(config)} {quorum.mode}"
    run.out.result(
        ConfigCheckDocument(escape_unprintable(str(file)), True, [*config.names], quorum),
        Table(("FILE", ">NODES", "QUORUM"), [(str(file), str(len(config.nodes)), summary)]),
    )


def _check_as_up_would(run: Invocation, file: ConfigFile) -> ClusterConfig:
    """Return a file's configuration, with the nodes of a plain `kvctl up` if it lists none."""
    config = file.config
    if not config.nodes:
        options = UpOptions(config=config, config_settings=setting_names(file.written()))
        config = new_config(config.name, options)[0]
    if config.name and config.cluster_id:
        run.out.note(f"the file was exported from cluster {config.name!r}, and applies only to it")
        return config
    reject_identity_fields(config.name, config)
    if (name := config.name) and name != run.options.cluster:
        run.out.note(f"the file is for cluster {name!r}; select it with `-c {name}`")
    return config


@command("show", needs=Settings)
def show(run: Invocation) -> None:
    """Show the cluster's configuration, including ports.

    The table omits the settings that have their default values. The other formats list them all.

    Examples:
      kvctl config show
      kvctl config show -o plain    list every setting
      kvctl config show -o json | jq .quorum
    """
    if _is_builtin(run) and run.out.format is OutputFormat.TABLE:
        show_config_summary(run)
        return
    values = Settings.of(run.engine).settings()
    rows = [(name, _format_value(run, value)) for name, value in values.items()]
    document = run.engine.config if _is_builtin(run) else ServerSettingsDocument(dict(values))
    run.out.result(document, Table(("SETTING", "VALUE"), rows))


def _is_builtin(run: Invocation) -> bool:
    return isinstance(run.engine, BuiltinEngine)


def _format_value(run: Invocation, value: object) -> str:
    if isinstance(value, tuple):
        return quote_prefixes(value)
    is_yaml_literal = not _is_builtin(run) and (value is None or isinstance(value, bool))
    return msgspec.json.encode(value).decode() if is_yaml_literal else str(value)


def _complete_setting_names(cluster: str | None) -> Sequence[str]:
    return list(setting_values(open_cluster(cluster)[1]))


@command("get", needs=Settings)
def get(
    run: Invocation,
    names: Annotated[
        Names,
        "NAME",
        "Setting names as listed by `kvctl config show -o plain`, or short names such as r and w.",
        _complete_setting_names,
    ],
) -> None:
    """Print the values of individual settings, one per line.

    Examples:
      kvctl config get r w
      kvctl config get timing.gossip_interval_ms n1.capacity
    """
    if _is_builtin(run):
        names = tuple(_full_name(name, Settings.of(run.engine).settings()) for name in names)
    values = Settings.of(run.engine).settings(*names)
    for name in names:
        run.out.item(SettingDocument(name, values[name]), _format_value(run, values[name]))


@prechecks(get)
def _precheck_names(run: Invocation, names: Names) -> None:
    if _is_builtin(run):  # Only Cassandra knows the names of its own settings.
        for name in names:
            _full_name(name, _possible_settings(names))


def _possible_settings(words: Sequence[str]) -> Collection[str]:
    """Return the settings of a cluster with each node and data center that `words` may name."""
    parts = [word.partition("=")[0].strip().lower().split(".") for word in split_list(words)]
    nodes = tuple(NodeSpec(part[-2]) for part in parts if len(part) > 1)
    return setting_values(
        ClusterConfig(nodes, replicas={part[-1]: 1 for part in parts if "replicas" in part[:-1]})
    )


def _full_name(name: str, existing: Collection[str], suggestions: Collection[str] = ()) -> str:
    """Return the setting in `existing` that `name` refers to, with or without its section.

    Raises `InvalidRequestError` if there is none. Its hint draws on `suggestions`, or on `existing`
    if there are no suggestions.
    """
    for section in _IMPLIED_SECTIONS:
        if (candidate := section + name.lower()) in existing:
            return candidate
    raise _unknown_setting_error(name, list(suggestions or existing))


def _unknown_setting_error(name: str, known: Sequence[str]) -> InvalidRequestError:
    """Return the error for an unknown setting, with a hint that suggests an alternative."""
    listing = f"valid settings: {', '.join(known)}"
    default_hint = (
        listing
        if len(known) <= _HINT_SETTINGS_MAX
        else Advice("run {} to list the settings", ("config", "show", "-o", "plain"))
    )
    hint = equivalent_hint(f"{name}=") or did_you_mean(name, known) or default_hint
    return InvalidRequestError(f"unknown setting {name!r}", hint=hint)


@command("set", needs=Settings, ignore_broken_pipe=True)
def set_(
    run: Invocation,
    settings: Annotated[
        list[str],
        "NAME=VALUE",
        "Settings to change, such as r=1, w=3 or mode=strict.",
        complete_settings(CHANGEABLE),
    ],
) -> ExitCode:
    """Change cluster settings.

    R, W, the quorum mode, allow_stale and autoscaling settings take effect immediately. Other
    settings, such as durability and timeouts, are saved and take effect when each node restarts.
    The replication factor (N) and the settings that determine how data is stored cannot be changed
    after the cluster is created; choose them with `kvctl up --replicas` and `kvctl up --config`.

    On Cassandra, a name is a setting of cassandra.yaml, `jvm.heap_mb` or `jvm.options`, and the
    value `default` removes a setting. See `kvctl help cassandra settings`.

    Examples:
      kvctl config set r=1 w=3
      kvctl config set mode strict
      kvctl config set timing.suspect_after_ms=6000
    """
    if not _is_builtin(run):
        return _apply(run, split_settings(_join_pairs(settings)))
    existing: Collection[str] = ()
    # A usage error takes precedence over a missing cluster, which `_apply` reports afterward.
    with suppress(ClusterNotFoundError):
        existing = Settings.of(run.engine).settings()
    return _apply(run, parse_changes(settings, existing))


@prechecks(set_)
def _precheck_changes(run: Invocation, settings: list[str]) -> None:
    if _is_builtin(run):
        check_values(parse_changes(settings, _possible_settings(settings)))
    else:
        split_settings(_join_pairs(settings))


def _join_pairs(words: Sequence[str]) -> Sequence[str]:
    """Rewrite `w 3` as `w=3`, if all the arguments are such pairs of a name and a value."""
    if len(words) % 2 or any("=" in word for word in words):
        return words
    return [f"{name}={value}" for name, value in zip(words[::2], words[1::2], strict=True)]


def parse_changes(settings: Sequence[str], existing: Collection[str] = ()) -> Mapping[str, str]:
    """Return the values that `config set` assigns on the built-in engine, by full setting name.

    The names in `existing` are accepted too, so that the engine can say why they cannot change.
    """
    words = split_list(_join_pairs(settings))
    if any(word.partition("=")[0].lower() == "linearizable" for word in words):
        raise InvalidRequestError(
            "the linearizable prefixes are fixed at creation, because those keys are stored as "
            "Paxos registers, and existing keys may have siblings that a register cannot hold",
            hint=PREFIXES_HINT,
        )
    return parse_settings(words, {"n": "quorum.n", **CHANGEABLE}, existing)


@command("edit", needs=Settings, ignore_broken_pipe=True)
def edit(run: Invocation) -> ExitCode:
    """Edit cluster settings in $EDITOR and apply the changes.

    Changes take effect immediately or on restart, as with `kvctl config set`. Nothing is applied
    if the editor fails or you leave the file unchanged. If a setting is rejected, your edits are
    saved to a file, and the error message shows the file's path.

    Examples:
      EDITOR=nano kvctl config edit
    """
    current = Settings.of(run.engine).settings()
    values = {name: _format_value(run, value) for name, value in current.items()}
    is_builtin = _is_builtin(run)
    names = CHANGEABLE.values() if is_builtin else values
    folder = Path(tempfile.mkdtemp(prefix="kvctl-"))
    path = folder / "settings.conf"
    if not is_builtin:
        values = {name: text or "default" for name, text in values.items()}
    lines = "".join(f"{name} = {values[name]}\n" for name in names)
    original = ((_EDIT_HEADER if is_builtin else _SERVER_EDIT_HEADER) + lines).encode()
    path.write_bytes(original)
    try:
        texts = _run_editor(path)
        edited = parse_settings(texts, CHANGEABLE, values) if is_builtin else split_settings(texts)
        changed = {
            name: value
            for name, value in edited.items()
            if values.get(name, "").partition("#")[0].strip() != value  # `#` starts a comment
        }
        code = _apply(run, changed) if changed else ExitCode.DONE
    except StoreError as error:
        if not path.exists() or path.read_bytes() == original:
            shutil.rmtree(folder)
            raise
        saved = f"your edits are saved in {path}"
        error.advice = (
            Advice.join(error.advice, f"({saved})", separator=" ") if error.hint else saved
        )
        raise
    shutil.rmtree(folder)
    if not changed:
        run.out.note("no settings were changed")
    return code


def _run_editor(path: Path) -> list[str]:
    """Open the file in the user's editor, and return its lines without comments or blanks.

    Handles the encodings and line endings that editors commonly write. Raises `EditorError`.
    """
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    try:
        code = subprocess.run([*shlex.split(editor), str(path)], check=False).returncode
    except OSError as error:
        raise EditorError(
            f"cannot run editor {editor!r}: {error.strerror}",
            hint="set VISUAL or EDITOR to an installed editor",
        ) from error
    except ValueError as error:
        raise EditorError(
            f"invalid editor command {editor!r}: {str(error).lower()}",
            hint="correct the quoting in VISUAL or EDITOR",
        ) from error
    if code:
        raise EditorError(f"editor {editor!r} exited with code {code}; no settings were changed")
    data = path.read_bytes()
    try:
        text = normalize_text(data).decode()
    except DECODE_ERRORS as error:
        raise EditorError(
            f"cannot read the edited settings: {describe_decode_error(error, data)}"
        ) from error
    settings = (line.partition("#")[0].strip() for line in text.splitlines())
    return [setting for setting in settings if setting]


def _apply(run: Invocation, settings: Mapping[str, str]) -> ExitCode:
    """Apply the settings and print the result. Return exit code 1 if a node did not confirm."""
    if not _is_builtin(run):
        return _apply_to_server(run, settings)
    before = run.engine.config
    change = Settings.of(run.engine).change_settings(settings)
    quorum, deferred = change.quorum, change.at_start or {}
    needs_start = {
        name for name in deferred if not name.startswith("autoscale.")
    }  # unused by nodes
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
    if settings.keys() & {"quorum.r", "quorum.w"} and (note := ignored_quorums_note(before.level)):
        run.out.note(note)
    if may_miss_earlier_writes(before.quorum, quorum):
        run.out.note(
            f"R+W = {quorum.r + quorum.w} > N = {quorum.n} applies only to new writes; reads can "
            "miss earlier writes until the replicas converge"
        )
        run.out.note(
            Advice("hint: run {} to wait until the replicas have converged", ("wait", "converged"))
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
    if not sets_quorum and run.out.format is OutputFormat.TABLE:  # Scripts rely on the quorum row.
        values = Settings.of(run.engine).settings(*settings)
        rows = [(name, _format_value(run, values[name])) for name in settings]
        table = Table(("SETTING", "VALUE"), rows)
    run.out.action_result(change, table)
    return ExitCode.NO if change.unconfirmed else ExitCode.DONE


def _apply_to_server(run: Invocation, settings: Mapping[str, str]) -> ExitCode:
    change = Settings.of(run.engine).change_settings(settings)
    rows = [(name, value) for name, value in settings.items()]
    run.out.action_result(change, Table(("SETTING", "VALUE"), rows))
    if change.at_start and run.engine.running_nodes():
        run.out.note("the change takes effect when each node restarts")
        run.out.note(Advice("hint: run {} to apply it now", ("restart", "--all")))
    return ExitCode.DONE


@command("explain")
def explain(
    run: Invocation,
    settings: Annotated[
        Names,
        "NAME=VALUE",
        "Settings to explain: n, r, w, mode, allow_stale or durability, such as n=5 r=3.",
        complete_settings(EXPLAINED),
    ] = (),
) -> None:
    """Explain what a combination of settings does and does not guarantee.

    This command changes nothing and works without a cluster. Settings that you omit come from the
    current cluster. If you set `n`, or if no cluster exists, they take their default values
    instead.

    Examples:
      kvctl config explain r=1 w=1
      kvctl config explain n=5 r=3 w=3 mode=strict durability=fsync
    """
    _reject_unexplained(run, _join_pairs(settings))
    config = _hypothetical_config(run, parse_settings(_join_pairs(settings), EXPLAINED))
    quorum, durability = config.quorum, config.storage.durability or default_durability()
    explanation = explain_quorum(
        quorum,
        durability,
        config.linearizable,
        len(config.nodes) or None,
        has_dcs=len(config.replicas) > 1,
        allow_stale=reads_fall_back(config),
    )
    levels = list(explain_levels(config))
    if run.out.is_json:
        explanation.levels = levels or UNSET
        run.out.json_line(explanation)
    elif run.out.format is OutputFormat.PLAIN:
        for row in guarantee_rows(explanation, levels):
            run.out.line(row)
    else:
        for line in describe_guarantees(config, explanation, levels):
            run.out.wrapped_line(line)
        run.out.note(Advice("See {} for the reasons and the exceptions.", ("help", "guarantees")))


@prechecks(explain)
def _precheck_explained(settings: Names) -> None:
    check_values(parse_settings(_join_pairs(settings), EXPLAINED))


def _reject_unexplained(run: Invocation, settings: Sequence[str]) -> None:
    """Raise `InvalidRequestError` for a setting that exists, but that `explain` does not cover."""
    for setting in settings:
        name = setting.partition("=")[0].lower()
        if name in EXPLAINED or name in EXPLAINED.values():
            continue
        config = ClusterConfig(())
        with suppress(ClusterNotFoundError, UnsupportedError):  # Only a cluster has node settings.
            config = run.builtin().config
        if any(section + name in setting_values(config) for section in _IMPLIED_SECTIONS):
            raise InvalidRequestError(
                f"`config explain` covers only {join_with_and(list(EXPLAINED))}, not {name!r}",
                hint=Advice(
                    "run {} for its meaning, or {} for its value",
                    ("help", "settings"),
                    ("config", "get", name),
                ),
            )


def _hypothetical_config(run: Invocation, settings: Mapping[str, str]) -> ClusterConfig:
    """Apply `settings` to a copy of the cluster's configuration.

    Start from the defaults instead if `settings` sets N or no cluster exists.
    """
    config = ClusterConfig(())
    if "quorum.n" in settings:
        n = with_setting(config, "quorum.n", settings["quorum.n"]).quorum.n
        config = msgspec.structs.replace(config, quorum=QuorumConfig(n, majority(n), majority(n)))
    else:
        try:
            config = run.builtin().config
        except ClusterNotFoundError:
            if run.options.cluster is not None:
                raise
    for name, text in settings.items():
        config = with_setting(config, name, text)
    config.quorum.validate()
    config.storage.validate()
    return config


def parse_settings(
    settings: Sequence[str], known: Mapping[str, str], existing: Collection[str] = ()
) -> dict[str, str]:
    """Parse `NAME=VALUE` arguments into a dictionary keyed by full setting name.

    `known` maps short names to full names, and both are accepted. The settings in `existing` are
    accepted but never suggested. Raises `InvalidRequestError`.
    """

    def full_name(name: str) -> str:
        name = name.lower()  # N, R and W are often capitalized.
        full = known.get(name, name)
        return full if full in known.values() else _full_name(name, existing, known)

    return split_settings(settings, full_name)
