"""Tests for how commands fail on a Cassandra URL when no server is running."""

import re
import socket
from collections.abc import Iterator

import pytest

from kvctl.errors import ExitCode
from tests.cli.cli_run import Command


@pytest.fixture
def url() -> Iterator[str]:
    """The URL of a port that this test owns, and that refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"cassandra://127.0.0.1:{reserved.getsockname()[1]}/shop"


@pytest.mark.parametrize(
    "line",
    [
        *("up", "down --purge", "stop n1", "restart n1", "kill n1", "pause n1", "wipe n1"),
        *("node add", "node rm n1", "isolate n1", "partition n1 n2", "heal", "repair"),
        *("nodetool n1 -- status", "exec -- true", "flush", "compact"),
    ],
)
def test_destructive_commands_are_refused(kvctl: Command, url: str, line: str) -> None:
    result = kvctl("-c", url, *line.split())
    assert result.code == ExitCode.USAGE
    assert "kvctl did not start this cluster" in result.stderr


@pytest.mark.parametrize("line", ["why k", "put k v --blind", "hints hold", "wait converged"])
def test_a_missing_feature_is_named(kvctl: Command, url: str, line: str) -> None:
    pytest.importorskip("cassandra")
    result = kvctl("-c", url, *line.split())
    assert result.code == ExitCode.USAGE
    assert re.search("Cassandra (engine )?does not support", result.stderr)


@pytest.mark.parametrize(
    ("line", "commands"),
    [
        ("bench --cleanup", ["kvctl bench --target URL --cleanup"]),
        ("backup monday", ["kvctl -c URL dump > FILE", "nodetool snapshot"]),
        ("restore monday", ["kvctl -c URL load DIR/records.jsonl.gz"]),
        ("ring --compare", ["kvctl -c URL ring"]),
    ],
)
def test_a_refusal_names_the_command_that_works(
    kvctl: Command, url: str, line: str, commands: list[str]
) -> None:
    result = kvctl("-c", url, *line.split())
    assert result.code == ExitCode.USAGE
    hint = result.stderr.partition("hint: ")[2]
    assert re.findall("`(.*?)`", hint.replace(url, "URL")) == commands


@pytest.mark.parametrize("line", ["get k", "put k v", "status", "ring"])
def test_a_refused_connection_is_unreachable(kvctl: Command, url: str, line: str) -> None:
    pytest.importorskip("cassandra")
    assert kvctl("-c", url, *line.split()).code == ExitCode.UNREACHABLE


@pytest.mark.parametrize("line", ["get", "get -o json", "dashboard", "kill n1", "status --moons"])
@pytest.mark.parametrize("start", ["cassandra://me", "cassandra://me@corp", "casandra://me"])
def test_no_error_or_hint_repeats_a_password(
    kvctl: Command, url: str, start: str, line: str
) -> None:
    result = kvctl("-c", url.replace("cassandra://", f"{start}:secret@"), *line.split())
    assert result.code != ExitCode.DONE
    assert "error" in result.stderr
    assert "secret" not in result.stderr + result.text


@pytest.mark.parametrize("line", ["status URL", "URL status"])
def test_a_misplaced_url_is_quoted_without_its_password(
    kvctl: Command, url: str, line: str
) -> None:
    result = kvctl(*line.replace("URL", url.replace("//", "//user:secret@")).split())
    assert "cassandra://...@127.0.0.1" in result.stderr
    assert "secret" not in result.stderr


def test_a_password_in_the_url_is_rejected_and_not_printed(kvctl: Command, url: str) -> None:
    result = kvctl("-c", url.replace("//", "//user:secret@"), "status")
    assert result.code == ExitCode.USAGE
    assert "password" in result.stderr
    assert "secret" not in result.stderr


@pytest.mark.parametrize("line", ["-c URL get k", "-c URL bench", "dump --target URL"])
@pytest.mark.parametrize(
    ("login", "query"),
    [
        ("secret", "level=local"),
        ("secret", "dc=secret&level=secret"),
        ("secret", "secret=secret"),
        ("secret:secret", "dc=secret"),
    ],
)
def test_a_rejected_url_is_printed_without_its_login_and_query(
    kvctl: Command, url: str, login: str, query: str, line: str
) -> None:
    rejected = f"{url.replace('//', f'//{login}@')}?{query}"
    result = kvctl(*line.replace("URL", rejected).split())
    assert result.code == ExitCode.USAGE
    assert "secret" not in result.stderr + result.text
