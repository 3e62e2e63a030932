"""Tests for what `kvctl load --target` reports about the records that it reads back."""

import pytest

from kvctl.cli.commands.load_verify import LISTED_KEYS_MAX
from kvctl.extensions.targets import client_adapter
from tests.cli.cli_run import Command
from tests.unit.extensions.check_runner.memory_target import MemoryTarget


@pytest.mark.ci
def test_a_store_that_drops_acknowledged_writes_fails_the_load_and_some_keys_are_named(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_adapter, "open_target", lambda *_: MemoryTarget(loses_every=1))
    count = LISTED_KEYS_MAX + 1
    records = b"".join(b'{"key":"lost%d","value":"v"}\n' % number for number in range(count))
    as_json = kvctl("load", "--target", "redis://", "-o", "json", stdin=records)
    assert (as_json.code, as_json.document["differing"]) == (1, count)
    as_text = kvctl("load", "--target", "redis://", stdin=records)
    assert as_text.stderr.count("lost") == LISTED_KEYS_MAX
