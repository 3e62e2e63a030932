"""Tests for the statements that set up kvctl's role on a local cluster."""

from unittest.mock import MagicMock, Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.extensions.cassandra.local import login


def test_each_data_center_gets_the_roles_before_one_is_created_at_a_local_level(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    steps: list[str] = []
    monkeypatch.setattr(login, "cql_session", MagicMock())
    monkeypatch.setattr(login, "run_nodetool", lambda *words, **_: steps.append(words[2]))
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.connection.apply_schema",
        lambda _, statements: steps.extend(text.split()[0] for text in statements),
    )
    nodes = [Mock(dc="east"), Mock(dc="west")]
    config = Mock(nodes=nodes, names=("n1", "n2"), replicas={"east": 1, "west": 1})
    state = Mock(settings={"auth_read_consistency_level": "LOCAL_QUORUM"})
    login._create_role(Mock(config=config, state=state))
    assert steps == ["ALTER", "repair", "DROP", "CREATE"]
