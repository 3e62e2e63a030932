"""Following the hint for a fixed limit leads to a cluster that has the data and a higher limit."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.errors import ExitCode
from tests.cli.cli_run import Command

pytestmark = pytest.mark.slow
LARGE = b"x" * 2_000_000
PLACEHOLDERS = {"DIR": "saved", "FILE": "second.toml", "NAME": "second", "PREFIX": "lock:"}


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Command]:
    """Run commands on a cluster that is selected only because it is the only one."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    monkeypatch.chdir(tmp_path)
    run = Command(monkeypatch)
    try:
        assert run("-c", "shop", "up", "-n", "1").code == ExitCode.DONE
        assert run("put", "kept", "v").code == ExitCode.DONE
        yield run
    finally:
        for name in ("shop", "second"):
            run("-c", name, "down", "--purge")


def follow(run: Command, hint: str) -> None:
    """Write the hint's settings to a file, and run its commands with one node."""
    for quoted in re.findall("`(.*?)`", hint):
        if not quoted.startswith("kvctl "):
            limit = "16_000_000" if "frame" in quoted else str(len(LARGE))
            Path("second.toml").write_text(quoted.replace("BYTES", limit).replace("COUNT", "70"))
            continue
        words = [PLACEHOLDERS.get(word, word) for word in shlex.split(quoted)[1:]]
        result = run(*words, *(["-n", "1"] if "up" in words else []))
        assert result.code == ExitCode.DONE, (quoted, result.stderr)


def write_siblings(name: str, values: list[str]) -> None:
    record = {"key": "k", "siblings": [{"value": value} for value in values]}
    Path(name).write_text(json.dumps(record) + "\n")


@pytest.mark.sample("stdin", ci=("key", "config-set"))
@pytest.mark.parametrize(
    ("rejected", "retried"),
    [
        pytest.param("put large -", None, id="stdin"),
        pytest.param(f"put large {'x' * len(LARGE)}", None, id="argument"),
        pytest.param(f"put {'k' * 2000} v", None, id="key"),
        pytest.param("load many.jsonl", None, id="sibling-count"),
        pytest.param("load heavy.jsonl", None, id="siblings-size"),
        pytest.param("config set limits.value_bytes_max=2000000", "put large -", id="config-set"),
        pytest.param("up --config limits.toml", "put large -", id="file"),
        pytest.param("up --linearizable lock:", "put lock:a v --if-absent", id="linearizable"),
    ],
)
def test_the_first_hint_is_enough(run: Command, rejected: str, retried: str | None) -> None:
    Path("limits.toml").write_text("[limits]\nvalue_bytes_max = 2000000\n")
    write_siblings("many.jsonl", [str(number) for number in range(70)])
    write_siblings("heavy.jsonl", [letter * 1_000_000 for letter in "abc"])
    [hint] = re.findall("(?m)^hint: .*", run(*rejected.split(), stdin=LARGE).stderr)
    follow(run, hint)
    result = run("-c", "second", *(retried or rejected).split(), stdin=LARGE)
    assert result.code == ExitCode.DONE, result.stderr
    for name in ("shop", "second"):
        assert run("-c", name, "get", "kept").text.strip() == "v"


@pytest.mark.ci
def test_a_file_without_nodes_starts_its_cluster_again(run: Command) -> None:
    Path("limits.toml").write_text("[limits]\nvalue_bytes_max = 2000000\n")
    for line in ("up -n 1 --config limits.toml", "up --config limits.toml", "down") * 2:
        result = run("-c", "second", *line.split())
        assert result.code == ExitCode.DONE, result.stderr
    assert run("-c", "second", "up", "-n", "2", "--config", "limits.toml").code == ExitCode.USAGE
