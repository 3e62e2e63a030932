"""`kvctl config`: validate, show, change and explain cluster settings."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

from msgspec import UNSET

from kvctl.cli.context import Invocation
from kvctl.cli.options import STDIN_PATH, complete_settings, read_config_file
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.guarantees import describe_guarantees, guarantee_rows
from kvctl.cli.settings.dialects import dialect_of
from kvctl.cli.settings.editor import edit_settings
from kvctl.cli.settings.hypothetical import hypothetical_config, reject_unexplained
from kvctl.cli.settings.names import join_pairs, parse_settings
from kvctl.cluster.config.explain import explain as explain_quorum
from kvctl.cluster.config.explain import explain_levels
from kvctl.cluster.config.quorum_overlap import reads_fall_back
from kvctl.cluster.config.value_check import check_values
from kvctl.engine.config_diff import (
    CHANGEABLE,
    EXPLAINED,
    reject_identity_fields,
    setting_names,
    setting_values,
)
from kvctl.engine.roles import Settings
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError, ExitCode, KvctlError
from kvctl.health.quorum_summary import describe_configured_sizes
from kvctl.paths import open_cluster
from kvctl.schemas.settings import ConfigCheckDocument, SettingDocument
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.escaping import escape_unprintable
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.dc_defaults import overlap_warnings
from kvctl_node.config.loader import ConfigFile
from kvctl_node.config.permissions import is_missing
from kvctl_node.config.sections import default_durability
from kvctl_node.errors import ConfigError, InvalidRequestError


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
    dialect_of(run).show()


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
    dialect = dialect_of(run)
    settings = dialect.full_names(names)
    values = dialect.engine.settings(*settings)
    for name in settings:
        run.out.item(SettingDocument(name, values[name]), dialect.format_value(values[name]))


@prechecks(get)
def _precheck_names(run: Invocation, names: Names) -> None:
    dialect_of(run).precheck_names(names)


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
    dialect = dialect_of(run)
    return dialect.apply(dialect.parse_changes(settings))


@prechecks(set_)
def _precheck_changes(run: Invocation, settings: list[str]) -> None:
    dialect_of(run).precheck_changes(settings)


@command("edit", needs=Settings, ignore_broken_pipe=True)
def edit(run: Invocation) -> ExitCode:
    """Edit cluster settings in $EDITOR and apply the changes.

    Changes take effect immediately or on restart, as with `kvctl config set`. Nothing is applied
    if the editor fails or you leave the file unchanged. If a setting is rejected, your edits are
    saved to a file, and the error message shows the file's path.

    Examples:
      EDITOR=nano kvctl config edit
    """
    return edit_settings(dialect_of(run))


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
    reject_unexplained(run, join_pairs(settings))
    config = hypothetical_config(run, parse_settings(join_pairs(settings), EXPLAINED))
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
    check_values(parse_settings(join_pairs(settings), EXPLAINED))
