"""Tests for validation of the `repair` configuration section."""

import pytest

from kvctl_node.config import RepairConfig, TimingConfig
from kvctl_node.errors import ConfigError


def test_defaults_are_valid():
    RepairConfig().validate(TimingConfig())


@pytest.mark.parametrize(
    "values",
    [
        {"keys_per_s": 0},
        {"bytes_per_s": 0},
        {"rebuild_interval_ms": 0},
        {"compare_interval_ms": -1},
        {"reap_interval_ms": -1},
        {"recheck_pause_ms": TimingConfig().replica_timeout_ms},
        {"reap_grace_ms": TimingConfig().hint_ttl_ms},
    ],
)
def test_out_of_range_error_names_setting(values):
    with pytest.raises(ConfigError, match=f"repair.{next(iter(values))}"):
        RepairConfig(**values).validate(TimingConfig())


def test_zero_interval_is_accepted_to_disable_background_task():
    RepairConfig(compare_interval_ms=0, reap_interval_ms=0).validate(TimingConfig())
