"""Tests that an endless input is refused at a limit, instead of exhausting the memory."""

import json
from pathlib import Path

import pytest

from kvctl.cli.merge_command import run_merge_command
from kvctl.dashboard.feeds.base import FeedError
from kvctl.dashboard.feeds.replay import read_recording
from kvctl.extensions.check import History
from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.gateway.settings import read_secret
from kvctl_node.errors import ConfigError, TooLargeError
from tests.cli.cli_run import Command

LIMIT = 128 * 1024
TOO_MUCH = b"x" * 2 * LIMIT


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in (
        "extensions.check.history.formats.ENTRY_BYTES_MAX",
        "cli.merge_command.OUTPUT_BYTES_MAX",
        "dashboard.feeds.replay.ENTRY_BYTES_MAX",
        "gateway.settings.SECRET_BYTES_MAX",
        "extensions.check_runner.artifacts.DOCUMENT_BYTES_MAX",
    ):
        monkeypatch.setattr(f"kvctl.{name}", LIMIT)


@pytest.fixture
def huge(tmp_path: Path) -> Path:
    path = tmp_path / "huge"
    path.write_bytes(TOO_MUCH)
    return path


def test_huge_history_entry_is_refused(kvctl: Command, huge: Path) -> None:
    for source in (str(huge), "-"):
        outcome = kvctl("check", "register", "--import", source, stdin=TOO_MUCH)
        assert outcome.code == 2 and "128" in outcome.stderr


def test_history_on_one_line_may_exceed_the_limit_of_an_entry(huge: Path) -> None:
    entry = {"type": "invoke", "f": "write", "value": "v" * (LIMIT // 2)}
    huge.write_text(json.dumps([{"process": number, **entry} for number in range(8)]))
    assert len(History.read(huge).operations) == 8


def test_lack_of_memory_is_not_a_defect(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvctl.text.memory_guard._HEADROOM_BYTES", 2**62)
    history = json.dumps({"value": "v" * 1000}).encode() * 300
    outcome = kvctl("check", "register", "--import", "-", "-o", "json", stdin=history)
    assert (outcome.code, json.loads(outcome.stderr)["error"]["kind"]) == (74, "system")


def test_huge_recording_entry_is_refused(huge: Path) -> None:
    with pytest.raises(FeedError, match="larger than 128"):
        read_recording(huge)


def test_huge_plan_and_verdict_are_refused(huge: Path, tmp_path: Path) -> None:
    run = RunDirectory(tmp_path)
    for name, read in (("plan", run.read_plan), ("verdict", run.read_required_guarantees)):
        (tmp_path / f"{name}.json").symlink_to(huge)
        with pytest.raises(ConfigError, match="larger than 128"):
            read()


def test_only_the_first_line_of_a_secret_is_limited(huge: Path) -> None:
    with pytest.raises(ConfigError, match="longer than 128"):
        read_secret(huge, "token")
    huge.write_bytes(b"secret\r\n" + TOO_MUCH)
    assert read_secret(huge, "token") == b"secret"


@pytest.mark.parametrize("redirection", ["", ">&2"])
def test_huge_merge_output_is_refused(redirection: str) -> None:
    with pytest.raises(TooLargeError):
        run_merge_command("k", [{"value": "v" * 4 * LIMIT}], f"cat {redirection}")


def test_merge_command_may_ignore_a_large_input() -> None:
    assert run_merge_command("k", [{"value": "v" * 4 * LIMIT}], "printf new") == b"new"
