"""Tests for `repair` and `merkle` JSON output on Cassandra, which has no key or byte counts."""

import jsonschema
import msgspec

from kvctl.cli.commands.schema import build_schema
from kvctl.schemas.replication import RangeComparison, RepairDocument


def test_unknown_counts_are_null_and_match_the_schemas() -> None:
    row = RangeComparison(a="n1", b="n2", leaves_differing=3, state="repaired")
    repair = msgspec.json.decode(msgspec.json.encode(RepairDocument(pairs=(row,))))
    assert repair["pairs"][0]["keys_differing"] is None
    jsonschema.validate(repair, build_schema("repair"))
    jsonschema.validate(repair["pairs"][0], build_schema("merkle"))
