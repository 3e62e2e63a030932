"""Tests that each configuration file change is applied and reported, or rejected by name."""

import re
from collections.abc import Iterator
from functools import reduce
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from kvctl.engine.config_diff import APPLIED_AT_START, apply_at_start, immutable_changes
from kvctl.engine.up_config import check_contradictions, new_config, number_ports
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ContradictionError
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError

CREATED = replace(
    new_config("shop", UpOptions(nodes=3))[0], cluster_id="1" * 32, made_at="1:2:/there"
)
CONFIG = replace(CREATED, nodes=number_ports(CREATED.nodes, 7000))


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


def with_changed_field(struct: Any, name: str) -> Any:
    """Return a copy of `struct` with a different value in the field `name`."""
    value = "os" if name == "durability" else other_value(getattr(struct, name))
    return replace(struct, **{name: value})


def changed_files() -> Iterator[tuple[str, ClusterConfig]]:
    """Yield (field, configuration with that field changed) for every field in the schema."""
    for field, value in msgspec.structs.asdict(CONFIG).items():
        if field == "nodes":
            for name in value[0].__struct_fields__:
                path = "nodes" if name == "name" else f"n1.{name}"
                yield path, replace(CONFIG, nodes=(with_changed_field(value[0], name), *value[1:]))
            yield "nodes", replace(CONFIG, nodes=value[:2])
        elif isinstance(value, msgspec.Struct):
            for name in value.__struct_fields__:
                yield f"{field}.{name}", replace(CONFIG, **{field: with_changed_field(value, name)})
        else:
            yield (
                f"{field}.x" if isinstance(value, dict) else field,
                with_changed_field(CONFIG, field),
            )


CHANGED = list(changed_files())
TESTABLE_CHANGES = [(field, file) for field, file in CHANGED if field != "level"]
"""All changes except `level`, which requires more than one data center."""


def test_generated_changes_cover_every_section_of_the_schema() -> None:
    covered = {field.partition(".")[0] for field, _ in CHANGED}
    assert set(ClusterConfig.__struct_fields__) <= covered
    assert {field for field, _ in CHANGED} >= APPLIED_AT_START


@pytest.mark.parametrize(
    ("field", "file"), TESTABLE_CHANGES, ids=[field for field, _ in TESTABLE_CHANGES]
)
def test_changed_field_is_applied_and_reported_or_rejected_by_name(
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


def test_consistency_level_change_is_applied_at_the_next_start() -> None:
    config = new_config("shop", UpOptions(dc={"a": 3, "b": 3}))[0]
    file = replace(config, level="local")
    messages = ("level changed from quorum to local",)
    assert apply_at_start(config, file, running=False) == (file, messages)
    with pytest.raises(ConfigError, match="requires more than one data center"):
        apply_at_start(CONFIG, replace(CONFIG, level="local"), running=False)


def test_identical_file_changes_nothing() -> None:
    assert immutable_changes(CONFIG, CONFIG) == []
    assert apply_at_start(CONFIG, CONFIG, running=True) == (CONFIG, ())


def test_omitted_generated_fields_are_not_changes() -> None:
    assert immutable_changes(CONFIG, new_config("shop", UpOptions(nodes=3))[0]) == []
    assert immutable_changes(CONFIG, replace(CREATED, name="")) == []


@pytest.mark.parametrize(
    "field", ["name", "cluster_id", "former_clusters", "made_at", "ports_chosen"]
)
def test_file_for_a_new_cluster_must_not_set_identity_fields(field: str) -> None:
    plain = new_config("shop", UpOptions(nodes=3))[0]
    new_config("shop", UpOptions(config=plain))
    with pytest.raises(ContradictionError, match="shopx" if field == "name" else field):
        new_config("shop", UpOptions(config=with_changed_field(plain, field)))


@pytest.mark.parametrize(
    "fields", [{"cluster_id"}, {"name", "made_at"}, {"cluster_id", "ports_chosen"}]
)
def test_error_lists_exactly_the_identity_fields_to_remove(fields: set[str]) -> None:
    file = reduce(with_changed_field, fields, new_config("shop", UpOptions(nodes=3))[0])
    with pytest.raises(ContradictionError) as caught:
        new_config("shop", UpOptions(config=file))
    message, hint = (
        set(re.findall(r"\w+", text)) for text in (caught.value.message, caught.value.hint)
    )
    identity = {"name", "cluster_id", "former_clusters", "made_at", "ports_chosen"}
    assert message & identity == hint & identity == fields
    assert ("ports" in hint) == ("ports_chosen" in fields)


@pytest.mark.parametrize("count", [1, 3])
def test_error_names_the_cluster_and_every_rejected_change(count: int) -> None:
    fields = ("cluster_id", "made_at", "linearizable")[:count]
    file = reduce(with_changed_field, fields, CONFIG)
    with pytest.raises(ContradictionError, match="'shop'") as caught:
        check_contradictions(CONFIG, UpOptions(config=file), ephemeral=False)
    message = caught.value.message
    assert [message.count(field) for field in fields] == [1] * count
    assert ("also differs" in message) == (count > 1)
