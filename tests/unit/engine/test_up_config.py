"""Tests that `up` merges options into an existing configuration or reports the conflict."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.engine.up_config import check_contradictions, new_config, number_ports
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import ConfigError


def config_for(options: UpOptions | None = None) -> ClusterConfig:
    return new_config("shop", options or UpOptions())[0]


def test_without_options_a_cluster_has_five_nodes_and_a_majority_quorum() -> None:
    config, announcements = new_config("shop", UpOptions())
    assert [spec.name for spec in config.nodes] == ["n1", "n2", "n3", "n4", "n5"]
    assert config.quorum == QuorumConfig(n=3, r=2, w=2, mode="sloppy")
    assert announcements == ()


@pytest.mark.parametrize(("nodes", "n", "majority"), [(1, 1, 1), (2, 2, 2), (3, 3, 2), (9, 3, 2)])
def test_replication_factor_is_capped_at_the_node_count(nodes: int, n: int, majority: int) -> None:
    config, announcements = new_config("shop", UpOptions(nodes=nodes))
    assert config.quorum == QuorumConfig(n=n, r=majority, w=majority)
    expected = f"N={n} R={majority} W={majority}"
    assert [expected in announcement for announcement in announcements] == [True] * (nodes < 3)


def test_large_replication_factor_scales_the_quorum_and_clock_limit() -> None:
    config = config_for(UpOptions(nodes=12, replicas=11))
    assert (config.quorum.r, config.quorum.w) == (6, 6)
    assert config.limits.clock_entries >= 2 * 11 + 4


@pytest.mark.parametrize(
    "options",
    [
        UpOptions(nodes=0),
        UpOptions(nodes=2, replicas=3),
        UpOptions(w=4),
        UpOptions(mode="loose"),
        UpOptions(durability="none"),
        UpOptions(capacity={"n9": 2.0}),
        UpOptions(zone={"n9": "a"}),
        UpOptions(nodes=5, base_port=65530),
    ],
)
def test_invalid_options_raise_config_error(options: UpOptions) -> None:
    with pytest.raises(ConfigError):
        new_config("shop", options)


def test_options_override_the_file_but_not_its_node_count() -> None:
    file = ClusterConfig(nodes=tuple(NodeSpec(name=name) for name in ("a", "b", "c")))
    options = UpOptions(config=file, nodes=3, r=1, capacity={"b": 2.0}, durability="fsync")
    config = config_for(options)
    assert config.quorum.r == 1
    assert config.node("b").capacity == 2.0
    assert config.storage.durability == "fsync"
    with pytest.raises(ContradictionError, match="-n 4"):
        new_config("shop", UpOptions(config=file, nodes=4))


SINGLE_DC, TWO_DCS = UpOptions(), UpOptions(dc={"a": 3, "b": 3})
CONTRADICTIONS = [
    (SINGLE_DC, UpOptions(nodes=4), "nodes, not 4", "kvctl node add"),
    (SINGLE_DC, UpOptions(replicas=2), "--replicas 2", "fixed"),
    (SINGLE_DC, UpOptions(r=1), "-r 1", "without a restart"),
    (SINGLE_DC, UpOptions(w=3), "-w 3", "without a restart"),
    (SINGLE_DC, UpOptions(mode="strict"), "--mode strict", "without a restart"),
    (SINGLE_DC, UpOptions(partitions=64), "--partitions 64", "fixed"),
    (SINGLE_DC, UpOptions(capacity={"n2": 2.0}), "--capacity n2=2.0", "kvctl node set"),
    (
        SINGLE_DC,
        UpOptions(zone={"n1": "a"}),
        "already exists and cannot be started with --zone n1=a",
        "",
    ),
    (SINGLE_DC, UpOptions(base_port=7000), "--base-port 7000", "fixed"),
    (SINGLE_DC, UpOptions(ephemeral=True), "is not ephemeral", "fixed"),
    (TWO_DCS, UpOptions(dc={"a": 3, "b": 2}), "--dc b", "kvctl node add"),
    (TWO_DCS, UpOptions(dc={"c": 1}), "--dc c", "fixed"),
    (TWO_DCS, UpOptions(dc_replicas={"b": 2}), "--replicas b", "fixed"),
    (TWO_DCS, UpOptions(replicas=2), "--replicas 2", "fixed"),
]


@pytest.mark.parametrize(("made", "options", "named", "way_out"), CONTRADICTIONS)
def test_option_that_conflicts_with_the_cluster_is_rejected_by_name(
    made: UpOptions, options: UpOptions, named: str, way_out: str
) -> None:
    with pytest.raises(ContradictionError) as caught:
        check_contradictions(config_for(made), options, ephemeral=False)
    assert named in caught.value.message
    assert way_out in caught.value.hint


def test_options_that_match_the_cluster_are_accepted() -> None:
    options = UpOptions(
        nodes=4,
        replicas=3,
        r=1,
        w=3,
        mode="strict",
        durability="fsync",
        partitions=64,
        base_port=7000,
        capacity={"n1": 2.0},
        zone={"n1": "a"},
        ephemeral=True,
    )
    check_contradictions(config_for(options), options, ephemeral=True)
    check_contradictions(config_for(options), UpOptions(), ephemeral=True)
    check_contradictions(config_for(TWO_DCS), replace(TWO_DCS, replicas=3), ephemeral=False)


@given(nodes=st.integers(1, 12), base=st.integers(1, 65_000))
def test_numbered_ports_are_distinct_and_consecutive(nodes: int, base: int) -> None:
    specs = number_ports(tuple(NodeSpec(name=f"n{i}") for i in range(nodes)), base)
    ports = [p for spec in specs for p in (spec.client_port, spec.peer_port, spec.event_port)]
    assert ports == list(range(base, base + 3 * nodes))


@given(
    nodes=st.integers(1, 9),
    replicas=st.none() | st.integers(1, 9),
    r=st.none() | st.integers(0, 9),
    w=st.none() | st.integers(0, 9),
)
def test_configuration_is_either_valid_or_rejected(
    nodes: int, replicas: int | None, r: int | None, w: int | None
) -> None:
    options = UpOptions(nodes=nodes, replicas=replicas, r=r, w=w)
    n = min(3, nodes) if replicas is None else replicas
    if n > nodes or any(quorum is not None and not 1 <= quorum <= n for quorum in (r, w)):
        with pytest.raises(ConfigError):
            new_config("shop", options)
        return
    config, _ = new_config("shop", options)
    config.validate()
    check_contradictions(config, options, ephemeral=False)


def test_data_centers_share_node_numbering_and_have_their_own_replicas() -> None:
    config = config_for(UpOptions(dc={"a": 3, "b": 2}))
    assert config.names == ("n1", "n2", "n3", "n4", "n5")
    assert [spec.dc for spec in config.nodes] == [*"aaabb"]
    assert config.replicas == {"a": 3, "b": 2}
    assert config.quorum == QuorumConfig(n=5, r=3, w=3)
    assert config_for(UpOptions(dc={"a": 3, "b": 3}, replicas=1)).replicas == {"a": 1, "b": 1}


@pytest.mark.parametrize(
    "options",
    [
        UpOptions(dc={"a": 3, "b": 3}, nodes=5),
        UpOptions(dc_replicas={"a": 3}),
        UpOptions(dc={"a": 3, "b": 3}, config=ClusterConfig((NodeSpec("n1"),))),
    ],
)
def test_dc_options_that_conflict_with_other_options_are_rejected(options: UpOptions) -> None:
    with pytest.raises(ContradictionError):
        new_config("shop", options)


@pytest.mark.parametrize(
    ("options", "n"),
    [(UpOptions(), 3), (UpOptions(replicas=5), 5), (UpOptions(dc={"a": 2, "b": 2}), 4)],
)
def test_named_quorums_are_stored_as_numbers(options: UpOptions, n: int) -> None:
    named = replace(options, r="one", w="all")
    config = config_for(named)
    assert (config.quorum.r, config.quorum.w) == (1, n)
    assert config_for(replace(options, r="quorum")).quorum.r == n // 2 + 1
    check_contradictions(config, named, ephemeral=False)
    with pytest.raises(ContradictionError):
        check_contradictions(config, UpOptions(r="all"), ephemeral=False)


def test_replicas_option_is_not_silently_ignored_with_a_file() -> None:
    file, _ = new_config("a", UpOptions(dc={"a": 3, "b": 3}))
    with pytest.raises(ContradictionError, match="--replicas 2"):
        new_config("a", UpOptions(config=file, replicas=2))
    assert new_config("a", UpOptions(config=file, replicas=3))[0].replicas == file.replicas
