"""The gateways' log of error replies."""

import pytest

from kvctl.extensions.gateways.error_log import FILE_BYTES_MAX, ErrorLog, read_errors
from kvctl.extensions.gateways.redis.error_replies import log_error_reply
from kvctl.extensions.gateways.redis.resp_encoder import NO_SCRIPT, UnsupportedError, error, failure
from kvctl.paths import ClusterDirectory


@pytest.fixture
def directory(tmp_path):
    return ClusterDirectory(tmp_path)


def test_a_flood_keeps_the_latest_errors_in_bounded_space(directory):
    log = ErrorLog(directory, "redis")
    for number in range(1500):
        log.add(f"GET {number}", "UNAVAILABLE " * 1000)
    numbers = [int(entry.request.split()[1]) for entry in read_errors(directory, "redis")]
    assert numbers == list(range(1500 - len(numbers), 1500))
    assert len(numbers) > 100
    assert sum(path.stat().st_size for path in directory.path.iterdir()) < 2.1 * FILE_BYTES_MAX


def test_a_torn_entry_or_a_missing_directory_is_harmless(directory, tmp_path):
    ErrorLog(directory, "http").add("GET /kv/\udcff", "400 invalid key")
    [path] = directory.path.iterdir()
    path.write_bytes(path.read_bytes() + b'{"at_ms":')
    assert [entry.error for entry in read_errors(directory, "http")] == ["400 invalid key"]
    removed = ClusterDirectory(tmp_path / "removed")
    ErrorLog(removed, "http").add("GET /", "500")
    assert not list(read_errors(removed, "http"))


@pytest.mark.parametrize(
    ("command", "reply", "logged"),
    [
        ("mset a secret b secret", error("no quorum", "UNAVAILABLE"), "MSET a b: UNAVAILABLE no"),
        ("AUTH secret", error("invalid password", "WRONGPASS"), "AUTH: WRONGPASS"),
        ("PUBLISH secret secret", error("not supported"), "PUBLISH: ERR not supported"),
        ("EVAL secret 1 k secret", error("user_script:1: secret"), "EVAL: an error from the"),
        ("EVAL secret 0", failure(UnsupportedError("scripts are off")), "EVAL: ERR scripts are"),
        ("EVALSHA abc 0", NO_SCRIPT, None),
        ("CLIENT MAINT_NOTIFICATIONS ON", error("not supported"), None),
    ],
)
def test_an_entry_has_the_keys_and_the_error_but_no_value(directory, command, reply, logged):
    log_error_reply(ErrorLog(directory, "redis"), command.encode().split(), reply)
    lines = [f"{entry.request}: {entry.error}" for entry in read_errors(directory, "redis")]
    assert len(lines) == bool(logged)
    assert all(line.startswith(logged) for line in lines)
    assert "secret" not in str(lines)
