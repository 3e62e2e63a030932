"""Fixtures for the engine contract tests.

The clusters are module-scoped, so each file that uses these fixtures starts its own.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from tests.cli.cli_run import Command
from tests.cluster.engines.contract_clusters import (
    CASSANDRA_URL,
    LOCAL_CASSANDRA,
    Running,
    Subject,
    skip_without_cassandra,
    three_nodes_of,
)


@pytest.fixture(scope="module")
def builtin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    with three_nodes_of("builtin", tmp_path_factory.mktemp("builtin")) as running:
        yield running


@pytest.fixture(scope="module")
def cassandra(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    if directory := os.environ.get("KVCTL_TEST_CASSANDRA_CLUSTER"):
        yield Running(Path(directory).parents[1], Path(directory).name)
        return
    skip_without_cassandra()
    with three_nodes_of("cassandra", tmp_path_factory.mktemp("cassandra")) as running:
        yield running


@pytest.fixture(params=["builtin", LOCAL_CASSANDRA, CASSANDRA_URL])
def cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Subject:
    home, name = request.getfixturevalue(request.param.removesuffix("-url"))
    monkeypatch.setenv("KVCTL_HOME", str(home))
    engine = open_engine(EngineOptions(name))
    if not request.param.endswith("-url"):
        return Subject(Command(monkeypatch), name, name, engine.config.names)
    nodes = tuple(f"{spec.host}:{spec.client_port}" for spec in engine.config.nodes)
    return Subject(Command(monkeypatch), name, engine.environment()["CASSANDRA_URL"], nodes)


@pytest.fixture
def key() -> str:
    return f"contract:{uuid4().hex}"
