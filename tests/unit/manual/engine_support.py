"""The manual's table of which commands work on which engine, generated from their definitions."""

from kvctl.cli.parsing import Command
from kvctl.cli.registration import all_commands
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.base import Engine, EngineOptions
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine

ENGINES = {
    "Built-in": BuiltinEngine(EngineOptions()),
    "Local Cassandra": LocalCassandraEngine(EngineOptions()),
    "Cassandra by URL": CassandraEngine(EngineOptions()),
}


def support(command: Command, engine: Engine) -> str:
    """Return "no", or "yes" with the options and arguments that the engine rejects."""
    if not engine.supports(command.needs):
        return "no"
    rejected = [
        f"`{name}`"
        for param in command.parameters
        if param.needs is not None and not engine.supports(param.needs)
        for name in str(param).split("|")
    ]
    return f"yes, except {', '.join(rejected)}" if rejected else "yes"


def engine_support() -> str:
    """Tabulate which engines support each command. Commands with the same engines share a row."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for command in all_commands():
        if command.needs is not None:
            cells = tuple(support(command, engine) for engine in ENGINES.values())
            groups.setdefault(cells, []).append(f"`{command.path}`")
    by_reach = sorted(groups, key=lambda cells: cells.count("no"))
    rows = [
        ("Command", *ENGINES),
        ("---",) * (len(ENGINES) + 1),
        *((", ".join(groups[cells]), *cells) for cells in by_reach),
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
