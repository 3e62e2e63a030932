"""Tests for the pytest options that configure Cassandra test clusters."""

import subprocess
import sys
from pathlib import Path

import pytest

INI = """\
[pytest]
kvctl_engine = cassandra
kvctl_cassandra_version = 4.1
kvctl_schema = db/shop.cql
kvctl_set =
    a = [1, 2]
    b=ini
"""
TEST = """\
from unittest.mock import Mock
import kvctl, pytest

def test_arguments(kvctl_cluster_factory, monkeypatch, pytestconfig):
    monkeypatch.setattr(kvctl, "Cluster", cluster := Mock(side_effect=NotImplementedError))
    with pytest.raises(NotImplementedError):
        kvctl_cluster_factory(settings={"c": True})
    given = cluster.call_args.kwargs
    assert given["cassandra_version"] == "4.1"
    assert given["schema"] == pytestconfig.rootpath / "db" / "shop.cql"
    assert given["settings"] == {"a": " [1, 2]", "b": "option", "c": True}
    with pytest.raises(NotImplementedError):
        kvctl_cluster_factory(engine="builtin")
    assert "schema" not in cluster.call_args.kwargs
"""


@pytest.mark.long
@pytest.mark.slow
def test_the_options_reach_only_cassandra_clusters(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text(INI)
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "test_it.py").write_text(TEST)
    command = [sys.executable, "-m", "pytest", "-pno:hypothesispytest", "--kvctl-set", "b=option"]
    result = subprocess.run(
        command, cwd=tmp_path / "tests", capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout
