"""Tests that the dashboard's prompt refuses each command line that the CLI refuses."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import combinations

import pytest

from kvctl.dashboard.actions.syntax import Syntax
from kvctl.dashboard.command_line import parse_command
from kvctl.errors import ExitCode
from kvctl_node.errors import StoreError
from kvctl_node.shell_quoting import shell_join
from tests.cli.cli_run import Command
from tests.support.simulated_store import CONFIG, SimulatedStore
from tests.unit.analysis.cluster_view.scripted_cluster import cluster_observation, view_after

VIEW = view_after(cluster_observation(CONFIG.names))
COMMANDS = {
    "put": ["k", "v"],
    "get": ["k"],
    "del": ["k"],
    "incr": ["counter", "2"],
    "set add": ["tags", "a"],
    "set rm": ["tags", "a"],
}
ODD_WORDS = ("", "-5", "-w", "--blind", "--dry-run", "\N{EN DASH}via", "user:*", "k" * 2000)
VALUES = {"--ttl": "1m", "--mode": "strict", "--via": "n1", "--repair": "none", "-w": "9"}


def command_lines(path: str, context: str) -> Iterator[list[str]]:
    """Yield the command with an odd word in each position, and with each pair of options."""
    name, operands = path.split(), COMMANDS[path]
    for index in range(len(operands) + 1):
        yield from ([*name, *operands[:index], word, *operands[index + 1 :]] for word in ODD_WORDS)
    values = {**VALUES, "--context": context}
    options = [
        [str(option)] if option.kind is bool else [str(option), values.get(str(option), "0")]
        for option in Syntax(path).definition.parameters
        if str(option) in values or str(option).startswith(("--if", "--blind", "--by"))
    ]
    for first, second in combinations([[], *options], 2):
        yield [*name, *operands, *first, *second]


def is_acknowledged(words: list[str], store: SimulatedStore) -> bool:
    with suppress(StoreError):
        resolved = parse_command(shell_join(*words), VIEW, ())
        return isinstance(resolved, str) or resolved.perform(store.engine) is not None
    return False


@pytest.mark.slow
@pytest.mark.parametrize("path", COMMANDS)
def test_a_usage_error_in_the_shell_is_refused_at_the_prompt(
    path: str, kvctl: Command, simulated: SimulatedStore
) -> None:
    lines = command_lines(path, simulated.client.put("k", "old").context)
    refused = [words for words in lines if kvctl(*words).code == ExitCode.USAGE]
    assert refused
    assert [words for words in refused if is_acknowledged(words, simulated)] == []


@pytest.mark.parametrize("line", ["merkle n1,n2", "where -k", "why --diagram", "inspect --node"])
def test_the_prompt_has_no_shortcuts_that_the_shell_refuses(
    line: str, kvctl: Command, simulated: SimulatedStore
) -> None:
    assert kvctl(*line.split()).code == ExitCode.USAGE
    with pytest.raises(StoreError):
        parse_command(line, VIEW, ())


@pytest.mark.parametrize("line", ["put k -- -5", "del -- user:*", "del a*", "why -- -k"])
def test_the_prompt_accepts_odd_words_where_the_shell_does(
    line: str, simulated: SimulatedStore
) -> None:
    simulated.client.put("a*", "v")
    assert is_acknowledged(line.split(), simulated)
