"""Every change to a configuration file is either applied and reported, or rejected by name."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from kvctl.cluster.config.diff import APPLIED_AT_START, apply_at_start, immutable_changes
from kvctl.cluster.config.up_options import (
    UpOptions,
    check_contradictions,
    new_config,
    number_ports,
)
from kvctl.errors import ContradictionError
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError

MADE = replace(new_config("shop", UpOptions(nodes=3))[0], cluster_id="1" * 32, made_at="1:2:/there")
CONFIG = replace(MADE, nodes=number_ports(MADE.nodes, 7000))


def other_value(value: Any) -> Any:
    """Return a different value of the same type."""
    match value:
        case str():
            return value + "x"
        case int() | float():
            return value + 1
        case tuple():
            return (*value, "x")
        case dict():
            return {**value, "x": 1}
    raise AssertionError(f"the test knows no other value than {value!r}")


def changed(struct: Any, name: str) -> Any:
    """Return a copy of `struct` with a different value in the field `name`."""
    return replace(struct, **{name: other_value(getattr(struct, name))})


def changed_files() -> Iterator[tuple[str, ClusterConfig]]:
    """Yield (field, configuration with that field changed) for every field in the schema."""
    for field, value in msgspec.structs.asdict(CONFIG).items():
        if field == "nodes":
            for name in value[0].__struct_fields__:
                path = "nodes" if name == "name" else f"n1.{name}"
                yield path, replace(CONFIG, nodes=(changed(value[0], name), *value[1:]))
            yield "nodes", replace(CONFIG, nodes=value[:2])
        elif isinstance(value, msgspec.Struct):
            for name in value.__struct_fields__:
                yield f"{field}.{name}", replace(CONFIG, **{field: changed(value, name)})
        else:
            yield f"{field}.x" if isinstance(value, dict) else field, changed(CONFIG, field)


CHANGED = list(changed_files())
TO_TRY = [(field, file) for field, file in CHANGED if field != "level"]
"""All changes except `level`, which requires more than one data center."""


def test_every_section_of_the_schema_is_walked_through() -> None:
    covered = {field.partition(".")[0] for field, _ in CHANGED}
    assert set(ClusterConfig.__struct_fields__) <= covered
    assert {field for field, _ in CHANGED} >= APPLIED_AT_START


@pytest.mark.parametrize(("field", "file"), TO_TRY, ids=[field for field, _ in TO_TRY])
def test_a_changed_field_is_applied_and_said_or_refused_by_name(
    field: str, file: ClusterConfig
) -> None:
    options = UpOptions(config=file)
    if field in APPLIED_AT_START:
        check_contradictions(CONFIG, options, ephemeral=False)
        config, [sentence] = apply_at_start(CONFIG, file, running=False)
        assert config == file
        assert sentence.startswith(f"{field} changed from ")
        with pytest.raises(ContradictionError) as caught:
            apply_at_start(CONFIG, file, running=True)
    else:
        with pytest.raises(ContradictionError) as caught:
            check_contradictions(CONFIG, options, ephemeral=False)
    assert f"file sets {field} to " in caught.value.message
    assert caught.value.hint


def test_the_level_of_a_cluster_with_data_centers_is_applied_at_the_next_start() -> None:
    config = new_config("shop", UpOptions(dc={"a": 3, "b": 3}))[0]
    file = replace(config, level="local")
    messages = ("level changed from quorum to local",)
    assert apply_at_start(config, file, running=False) == (file, messages)
    with pytest.raises(ConfigError, match="requires more than one data center"):
        apply_at_start(CONFIG, replace(CONFIG, level="local"), running=False)


def test_a_file_that_says_what_the_cluster_has_changes_nothing() -> None:
    assert immutable_changes(CONFIG, CONFIG) == []
    assert apply_at_start(CONFIG, CONFIG, running=True) == (CONFIG, ())


def test_what_a_person_leaves_to_kvctl_is_no_change() -> None:
    assert immutable_changes(CONFIG, new_config("shop", UpOptions(nodes=3))[0]) == []
    assert immutable_changes(CONFIG, replace(MADE, name="")) == []


@pytest.mark.parametrize(
    "field", ["name", "cluster_id", "former_clusters", "made_at", "ports_chosen"]
)
def test_a_file_for_a_new_cluster_has_no_identity(field: str) -> None:
    plain = new_config("shop", UpOptions(nodes=3))[0]
    new_config("shop", UpOptions(config=plain))
    with pytest.raises(ContradictionError, match=field):
        new_config("shop", UpOptions(config=changed(plain, field)))
