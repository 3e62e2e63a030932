"""Tests that an invalid configuration is rejected with a message that names the problem."""

import pytest

from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.loader import parse_config
from kvctl_node.errors import ConfigError

TWO_DC_NODES = "".join(
    f'[[nodes]]\nname = "{dc}{number}"\ndc = "{dc}"\n' for dc in "ab" for number in "123"
)


@pytest.mark.parametrize(
    ("toml", "words"),
    [
        ('[[nodes]]\nname = "client"', "reserved for the client"),
        ('[[nodes]]\nname = "../x"', "invalid node name"),
        ('[[nodes]]\nname = "n1"\nzone = "a\\nb"', "invalid zone"),
        ('[[nodes]]\nname = "n1"\nzone = 3', "`nodes[0].zone`"),
        ('[[nodes]]\nname = "n1"\nhost = "example.invalid"', "the host of n1"),
        ('[[nodes]]\nname = "n1"\nhost = "127.0.0.256"', "the host of n1"),
        (
            '[[nodes]]\nname = "n1"\nclient_port = 7000\npeer_port = 7000',
            "same port more than once",
        ),
        ('[[nodes]]\nname = "n1"\n[[nodes]]\nname = "n1"', "duplicate node name 'n1'"),
        ('[[nodes]]\nname = "n1"\nclient_port = 65536', "65536"),
        ('[[nodes]]\nname = "n1"\ncolour = "red"', "colour"),
        ('[[nodes]\nname = "n1"', "not a valid configuration"),
        ("[quorum]\nn = 3", "does not define any nodes"),
        (f"{TWO_DC_NODES}[replicas]\na = 3\n", "those in [replicas] (a)"),
        (f"{TWO_DC_NODES}[replicas]\na = 3\nb = 4\n", "number of nodes (3), not 4"),
        (f'{TWO_DC_NODES}[[nodes]]\nname = "x"\n', "only some of the nodes"),
        (f"{TWO_DC_NODES}[quorum]\nn = 4\n", "N=4 does not match"),
        ('[[nodes]]\nname = "x"\ndc = "a"\n', "only one data center"),
        ('[[nodes]]\nname = "x"\ndc = "A"\n', "invalid data center name"),
    ],
)
def test_invalid_config_error_names_file_and_problem(toml: str, words: str) -> None:
    with pytest.raises(ConfigError) as raised:
        parse_config(toml.encode(), toml=True, source="shop.toml")
    assert raised.value.message.startswith("shop.toml")
    assert words in raised.value.message


def test_nodes_on_same_host_cannot_share_port() -> None:
    first = NodeSpec("n1", client_port=7000)
    same_host = NodeSpec("n2", event_port=7000)
    quorum = QuorumConfig(1, 1, 1)
    with pytest.raises(ConfigError, match="n1 and n2 are both configured to use port 7000"):
        ClusterConfig(nodes=(first, same_host), quorum=quorum).validate()
    other_host = NodeSpec("n2", host="127.0.0.2", event_port=7000)
    ClusterConfig(nodes=(first, other_host), quorum=quorum).validate()


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ("partitions = 100", "partitions"),
        ("partitions = 4", "partitions"),
        ("autoscale = {enabled = true, min = 2}", "autoscale.min"),
        ("autoscale = {speedup = 101}", "autoscale.speedup"),
        ("limits = {value_bytes_max = 33554432, frame_bytes_max = 67108864}", "value_bytes_max"),
        ("timing = {link_dead_after_ms = 1}", "timing.link_dead_after_ms"),
        ("timing = {suspect_after_ms = 1}", "timing.suspect_after_ms"),
        pytest.param(f"linearizable = {list(map(str, range(65)))}", "linearizable", id="prefixes"),
    ],
)
def test_setting_out_of_range_is_rejected_by_name(settings: str, named: str) -> None:
    nodes = 'nodes = [{name = "n1"}, {name = "n2"}, {name = "n3"}]'
    with pytest.raises(ConfigError, match=named) as raised:
        parse_config(f"{nodes}\n{settings}".encode(), toml=True, source="shop.toml")
    assert "not a valid configuration" not in raised.value.message, "it was not even decoded"


def test_a_top_level_setting_among_the_replicas_is_named_in_the_hint() -> None:
    text = f'{TWO_DC_NODES}[replicas]\na = 3\nb = 3\nlinearizable = ["lock:"]\n'
    with pytest.raises(ConfigError) as caught:
        parse_config(text.encode(), toml=True, source="shop.toml")
    assert "move `linearizable` to the top level" in caught.value.hint
