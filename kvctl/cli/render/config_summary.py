"""The table format of `kvctl config show`: the quorum, the customized settings and the nodes."""

from kvctl.cli.context import Invocation
from kvctl.engine.config_diff import customized_settings, format_setting
from kvctl.health.quorum_summary import describe_configured_sizes
from kvctl.terminal.output import Columns, Table
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice


def show_config_summary(run: Invocation) -> None:
    config = run.engine.config
    customized = customized_settings(config)
    others = "all other settings have their defaults"
    if customized:
        count = pluralize(len(customized), "other setting is", "other settings are")
        others = f"{count} customized"
    per_dc = ", ".join(f"{count} in {dc}" for dc, count in config.replicas.items())
    run.out.wrapped_line(
        f"The quorum is {describe_configured_sizes(config)} {config.quorum.mode}"
        f"{f' (replicas: {per_dc})' if per_dc else ''}, and {others}."
    )
    if customized:
        rows = [(name, *map(format_setting, values)) for name, values in customized.items()]
        run.out.table(Table(("SETTING", "VALUE", "DEFAULT"), rows))
    run.out.line("")
    columns: Columns = {
        "NODE": "name",
        **({"DC": "dc"} if config.replicas else {}),
        **({"ZONE": "zone"} if any(node.zone for node in config.nodes) else {}),
        ">CAPACITY": lambda node: f"{node.capacity:g}",
        "HOST": "host",
        ">CLIENT PORT": "client_port",
        ">PEER PORT": "peer_port",
        ">EVENT PORT": "event_port",
    }
    run.out.result(config, Table.from_items(config.nodes, columns))
    run.out.note(Advice("hint: run {} to list every setting", ("config", "show", "-o", "plain")))
