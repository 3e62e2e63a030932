"""Tests for parsing partition keys. The tokens are those that Cassandra 5.0's `token()` returns."""

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra.metadata import Murmur3Token

from kvctl.extensions.cassandra.partition_keys import common_key_types, encode_key
from kvctl_node.errors import InvalidRequestError

UUID = "5f0c3f6e-1b2a-11ee-be56-0242ac120002"


@pytest.mark.parametrize(
    ("types", "key", "token"),
    [
        (
            "bigint text boolean date tinyint smallint",
            r"9:a\:b:true:2024-02-29:-1:300",
            5708007765775061509,
        ),
        *(
            (
                "varint decimal float double inet timeuuid ascii timestamp",
                f"-129:1.50:0.1:2.5:10.0.0.1:{UUID}:a:{time}",
                3976369651287127526,
            )
            for time in ("1700000000123", r"2023-11-14T22\:13\:20.123")
        ),
    ],
)
def test_a_key_has_the_token_that_cassandra_computes(types: str, key: str, token: int) -> None:
    assert Murmur3Token.hash_fn(encode_key(key, types.split())) == token


@pytest.mark.parametrize(
    ("types", "key"),
    [
        ("int", "seven"),
        ("tinyint", "128"),
        ("decimal", "NaN"),
        ("float", "1e99"),
        ("boolean", "yes"),
        ("int text", "7"),
        ("frozen<list<int>>", "[1]"),
    ],
)
def test_a_key_that_does_not_fit_its_type_is_rejected(types: str, key: str) -> None:
    with pytest.raises(InvalidRequestError):
        encode_key(key, types.split())


def test_a_table_must_be_chosen_only_if_the_key_types_differ() -> None:
    assert common_key_types("shop", {"a": ("blob",), "b": ("text",)}) == ("text",)
    assert common_key_types("shop", {"a": ("int",), "b": ("int",)}) == ("int",)
    with pytest.raises(InvalidRequestError, match="different partition key types"):
        common_key_types("shop", {"a": ("int",), "b": ("text",)})
