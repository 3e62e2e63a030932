"""Tests that a configuration cannot overflow the integers of a C library."""

import msgspec
import pytest

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.loader import parse_config
from kvctl_node.errors import ConfigError

NODES = "".join(f'[[nodes]]\nname = "n{number}"\n' for number in (1, 2, 3))
INTEGER_SETTINGS = [
    f"{section}.{name}"
    for section, fields in msgspec.to_builtins(ClusterConfig((NodeSpec("n1"),))).items()
    if isinstance(fields, dict)
    for name, value in fields.items()
    if type(value) is int
]


def parse(setting: str, value: int) -> ClusterConfig:
    return parse_config(f"{setting} = {value}\n{NODES}".encode(), toml=True, source="f")


@pytest.mark.parametrize("value", [2**63, -(2**63) - 1])
def test_no_setting_exceeds_64_bits(value: int) -> None:
    assert "timing.clock_skew_ms" in INTEGER_SETTINGS
    for setting in INTEGER_SETTINGS:
        with pytest.raises(ConfigError):
            parse(setting, value)


@pytest.mark.parametrize(
    ("setting", "maximum"),
    [
        ("limits.frames_queued_max", 2**31 - 1),
        ("storage.bloom_bits_per_key", 1024),
        ("timing.suspect_after_ms = 9999999999\ntiming.link_dead_after_ms", (2**31 - 1) // 3),
    ],
)
def test_a_setting_is_accepted_up_to_the_limit_of_its_library(setting: str, maximum: int) -> None:
    parse(setting, maximum)
    with pytest.raises(ConfigError, match=f"at most {maximum}"):
        parse(setting, maximum + 1)
