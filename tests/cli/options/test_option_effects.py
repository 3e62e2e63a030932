"""Tests that each option reaches the client or the engine, from the CLI and from the dashboard."""

import re
import shlex
from collections.abc import Iterable
from pathlib import Path

import pytest

from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import COMMANDS as CLI_COMMANDS
from kvctl.cli.registry import SECTIONS
from kvctl.dashboard.actions.commands import COMMANDS, ClusterCommand, resolve_command
from kvctl.transfer.backup import write_backup
from tests.cli.cli_run import Command
from tests.cli.options.effects import Outcome
from tests.cli.options.recording import record_calls
from tests.cli.options.table import ROWS, Row
from tests.support.simulated_store import CONFIG, SimulatedStore
from tests.unit.analysis.cluster_view.scripted_cluster import cluster_observation, view_after

DATA_COMMANDS = {*SECTIONS["Data"], *SECTIONS["Import and backup"], "recover"}
TESTED_SECTIONS = ("Faults", "Nodes", "Replication", "Maintenance")
TESTED_COMMANDS = DATA_COMMANDS.union(*(SECTIONS[section] for section in TESTED_SECTIONS))
PROMPT_SYNTAXES = {
    syntax.path: syntax
    for command in COMMANDS.values()
    if isinstance(command, ClusterCommand)
    for syntax in command.syntaxes
}
PROMPT_OPTIONS = {
    (path, str(parameter))
    for path, syntax in PROMPT_SYNTAXES.items()
    for parameter in syntax.definition.parameters
    if parameter.flags and parameter.name in syntax.supported
}
SHELL_ONLY_ARGUMENTS = ("node add extra", "del user:1 user:2", "get user:1 user:2 user:3")
Option = tuple[str, str]
"""A command's full name, and one of its flags."""


def command_path(row: Row) -> str:
    name, *rest = row.line.split()
    return f"{name} {rest[0]}" if CLI_COMMANDS[name].is_group else name


def options_in(row: Row, text: str) -> set[Option]:
    flags = (word for word in shlex.split(text) if re.match("--?[a-z]", word))
    return {(command_path(row), flag) for flag in flags}


def options_with_a_row(rows: Iterable[Row]) -> set[Option]:
    return {option for row in rows for option in options_in(row, row.option)}


def is_accepted_at_the_prompt(row: Row) -> bool:
    if command_path(row) not in PROMPT_SYNTAXES or row.command in SHELL_ONLY_ARGUMENTS:
        return False
    return options_in(row, row.line) <= PROMPT_OPTIONS


PROMPT_ROWS = list(filter(is_accepted_at_the_prompt, ROWS))


def prepare(row: Row, store: SimulatedStore) -> list[str]:
    """Write the keys that a data command's row starts with, and return the row's arguments."""
    words = shlex.split(row.line)
    if words[0] not in DATA_COMMANDS:
        return words
    client = store.client
    if words[0] == "restore":
        client.put("saved", "v")
        write_backup(client, CONFIG.name, Path("saved"), r=None)
    with client.batch() as batch:
        batch.put_all({"user:1": "ann", "user:2": "bob", "user:3": "cy", "lock": "held"}.items())
    context = client.put("cart", "eggs", via="n1").context
    store.write_siblings("cart", b"milk")
    return [context if word == "CONTEXT" else word for word in words]


@pytest.fixture(autouse=True)
def working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_every_option_has_a_row() -> None:
    options = {
        (command.path, str(parameter))
        for command in all_commands()
        if command.path.split()[0] in TESTED_COMMANDS
        for parameter in command.parameters
        if parameter.flags and parameter.name not in GlobalOptions.__struct_fields__
    }
    missing = sorted(options - options_with_a_row(ROWS))
    assert missing == [], "add a row for each of these options to tests/cli/options/table.py"


def test_every_option_of_the_prompt_has_a_row_that_the_prompt_accepts() -> None:
    missing = sorted(PROMPT_OPTIONS - options_with_a_row(PROMPT_ROWS))
    assert missing == [], "add a row for each of these options to tests/cli/options/table.py"


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.line)
def test_command(
    row: Row, kvctl: Command, simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = prepare(row, simulated)
    calls = record_calls(monkeypatch)
    result = kvctl(*words, stdin=row.stdin)
    assert result.code == row.code, result.stderr
    for check in row.effects:
        check(Outcome(calls, simulated, result))


@pytest.mark.parametrize("row", PROMPT_ROWS, ids=lambda row: row.line)
def test_dashboard_prompt(
    row: Row, simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, *arguments = prepare(row, simulated)
    calls = record_calls(monkeypatch)
    view = view_after(cluster_observation(CONFIG.names))
    result = resolve_command(view, name, *arguments).perform(simulated.engine)
    if result.follow_up and row.option != "--plan":  # The user confirms.
        result.follow_up.perform(simulated.engine)
    if name == "reset":  # Only its background task reaches the engine.
        result.task.run(simulated.engine, lambda *progress: None)
    for check in row.in_dashboard:
        check(Outcome(calls, simulated))
