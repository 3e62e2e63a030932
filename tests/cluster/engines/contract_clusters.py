"""The clusters that the engine contract tests run against, and how the tests address them."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import jsonschema
import pytest

from kvctl.cli.commands.schema import build_schema
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ExitCode, NodeStartError
from kvctl.extensions.cassandra.local.install import find_jars
from kvctl.extensions.cassandra.local.requirements import check_driver, find_java
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command, CommandResult

TIMEOUT_S = 180.0
PATIENCE = ("--timeout", f"{TIMEOUT_S:g}s")

LOCAL_CASSANDRA = pytest.param("cassandra", marks=pytest.mark.long)
CASSANDRA_URL = pytest.param("cassandra-url", marks=pytest.mark.long)


class Running(NamedTuple):
    """A running cluster."""

    home: Path
    name: str


class Subject(NamedTuple):
    """A cluster as the tests address it."""

    command: Command
    name: str
    selector: str
    """The value of -c, which is the name or a URL."""
    nodes: tuple[str, ...]
    """The names of n1, n2 and n3 under that selector."""

    def __call__(self, *arguments: str, **options: Any) -> CommandResult:
        return self.command("-c", self.selector, *PATIENCE, *arguments, **options)

    @property
    def by_name(self) -> Subject:
        return self._replace(selector=self.name, nodes=("n1", "n2", "n3"))

    def ok(self, *arguments: str, **options: Any) -> CommandResult:
        result = self(*arguments, **options)
        assert result.code == ExitCode.DONE, result.stderr
        return result

    def document(self, command: str, *arguments: str) -> Any:
        """Return a command's JSON output, after validating it against the published schema."""
        document = self.ok(command, *arguments, "-o", "json").document
        jsonschema.validate(document, build_schema(command))
        return document

    @contextmanager
    def broken(self, fault: tuple[str, ...], undo: tuple[str, ...] = ("heal",)) -> Iterator[None]:
        """Inject a fault through the cluster's name, and wait for recovery on exit."""
        self.by_name.ok(*fault)
        try:
            yield
        finally:
            self.by_name.ok(*undo)
            self.ok("wait", "ready")


def skip_without_cassandra() -> None:
    try:
        check_driver()
        find_java()
    except (NodeStartError, InvalidRequestError) as error:
        pytest.skip(error.message)
    if find_jars() is None:
        pytest.skip("Cassandra is not downloaded; run `kvctl up --engine cassandra` once")


@contextmanager
def three_nodes_of(engine_name: str, home: Path, **options: Any) -> Iterator[Running]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KVCTL_HOME", str(home))
        engine = open_engine(EngineOptions("contract", TIMEOUT_S), engine_name)
        try:
            # Cassandra takes conditional writes on any key.
            prefixes = ("lock:",) if engine_name == "builtin" else ()
            engine.up(UpOptions(nodes=3, linearizable=prefixes, **options))
            yield Running(home, "contract")
        finally:
            patch.setenv("KVCTL_HOME", str(home))
            engine.down(purge=True, grace_s=0)
            engine.close()
