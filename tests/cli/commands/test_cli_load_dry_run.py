"""Tests for the records that `load --target URL --dry-run` reports, with a fake target."""

import re
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.extensions.targets.target import Target
from tests.cli.cli_run import Command

DRY_RUN = ("load", "--target", "cassandra://127.0.0.1", "--dry-run")
SCHEMA = b"CREATE TABLE t;\n"
RECORDS = b"""\
{"key":"plain","value":"1"}
{"key":"cart","siblings":[{"value":"x"},{"value":"y"}]}
{"key":"deleted","siblings":[{"value":"x"},{"deleted":true}]}
{"key":"one left","siblings":[{"value":"x"},{"value":"y","expires_ms":1000000000000}]}
{"key":"hits","type":"counter","total":42}
{"key":"expired","type":"counter","total":42,"expires_ms":1000000000000}
{"key":"tags","type":"set","elements":["blue","red"]}
{"key":"mixed","typed_siblings":[{"value":"x"},{"type":"counter","total":1}]}
nonsense
"""
UNMERGEABLE = [
    "1 record with a counter",
    "1 record with a set",
    "1 record with siblings of different types",
    "1 record that cannot be read",
]


@pytest.fixture(autouse=True)
def target(monkeypatch: pytest.MonkeyPatch) -> Mock:
    fake = Mock(Target)
    fake.missing_schema.return_value = ["CREATE TABLE t"]
    monkeypatch.setattr("kvctl.extensions.targets.client_adapter.open_target", lambda *_: fake)
    return fake


def rejections(stderr: str) -> list[str]:
    return re.findall(r"warning: would reject (.*), first on .*\nhint: ", stderr)


def test_each_kind_is_counted_and_nothing_is_written(kvctl: Command, target: Mock) -> None:
    outcome = kvctl(*DRY_RUN, "-", stdin=RECORDS)
    assert (outcome.code, outcome.stdout) == (1, SCHEMA)
    assert rejections(outcome.stderr) == ["2 records with siblings", *UNMERGEABLE]
    target.create_schema.assert_not_called()
    target.open_store.assert_not_called()


@pytest.mark.parametrize("url", ["cassandra://127.0.0.1:1", "redis://127.0.0.1:1"])
def test_only_cassandra_limits_an_expiry(kvctl: Command, url: str) -> None:
    expiries_s = {"last": 2**31 - 2, "late": 2**31 - 1, "distant": 2**33}
    records = "".join(
        f'{{"key":"{key}","value":"v","expires_ms":{seconds * 1000}}}\n'
        for key, seconds in expiries_s.items()
    )
    outcome = kvctl("load", "--target", url, "--dry-run", "-", stdin=records.encode())
    warnings = re.findall(r"(would|may) reject 1 record .* line (\d)", outcome.stderr)
    expected = [("would", "3"), ("may", "2")] if url.startswith("cassandra") else []
    assert (outcome.code, warnings) == (int(bool(expected)), expected)


def test_the_merge_command_is_not_run(kvctl: Command, tmp_path: Path) -> None:
    file, marker = tmp_path / "records.jsonl", tmp_path / "merged"
    file.write_bytes(RECORDS)
    outcome = kvctl(*DRY_RUN, str(file), "--merge", f"touch {marker}", "-o", "json")
    assert (outcome.code, outcome.document) == (1, {"definition": ["CREATE TABLE t;"]})
    assert rejections(outcome.stderr) == UNMERGEABLE
    assert not marker.exists()


def test_a_pipe_is_read_as_in_a_real_run(kvctl: Command) -> None:
    assert kvctl(*DRY_RUN, stdin=RECORDS).code == 1
    assert kvctl(*DRY_RUN, "-q", stdin=RECORDS.splitlines()[0]) == (0, SCHEMA, "")


def test_without_input_only_the_schema_is_printed(kvctl: Command) -> None:
    assert kvctl(*DRY_RUN, "-q", stdin=None) == (0, SCHEMA, "")


@pytest.mark.parametrize(
    ("file", "stdin"), [("nosuch", b""), ("-", None), ("-", b"\x1f\x8bcorrupt")]
)
def test_unreadable_input_is_a_usage_error(file: str, stdin: bytes | None, kvctl: Command) -> None:
    assert kvctl(*DRY_RUN, file, stdin=stdin).code == 2


def test_different_rows_for_one_key_fail(kvctl: Command) -> None:
    content = b"city,name\nOslo,al\nOslo,bo\n"
    assert kvctl(*DRY_RUN, "-", "--key", "city", stdin=content).code == 1
