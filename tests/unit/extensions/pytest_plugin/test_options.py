"""Tests that each option of the pytest plugin means the same wherever it is given."""

from pathlib import Path

import pytest
from _pytest.config import _prepareconfig

from kvctl.extensions.pytest_plugin import options

TOML_TABLES = (
    ("pyproject.toml", "[tool.pytest.ini_options]"),
    ("pyproject.toml", "[tool.pytest]"),
    ("pytest.toml", "[pytest]"),
)


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that loads the options from one file and a command line."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.chdir(tmp_path)

    def load(file: str, text: str, *arguments: str) -> dict[str, object]:
        (tmp_path / file).write_text(text)
        config = _prepareconfig(["-c", file, "-s", "-pkvctl.extensions.pytest_plugin", *arguments])
        try:
            options.load(config)
            return options.given(config, *options._OPTIONS)
        finally:
            config._ensure_unconfigure()

    return load


@pytest.mark.sample(every=9, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "arguments", "ini", "toml_values", "expected"),
    [
        ("nodes", ["--kvctl-nodes=3"], "3", ["3", "'3'"], 3),
        ("seed", ["--kvctl-seed=0"], "0", ["0"], 0),
        ("env", ["--kvctl-env"], "true", ["true", "'true'"], True),
        ("start_timeout", ["--kvctl-start-timeout=90"], "90", ["90", "'90s'"], 90),
        ("cassandra_version", ["--kvctl-cassandra-version=5.0"], "5.0", ["5.0"], "5.0"),
        ("linearizable", ["--kvctl-linearizable="], "''", ["''", "['']", "\"''\""], [""]),
        ("linearizable", ["--kvctl-linearizable=a:"], "a:", ["'a:'", "['a:']"], ["a:"]),
        ("linearizable", [], "", ["[]"], None),
        ("set", ["--kvctl-set=a=1 2"], "a=1 2", ["'a=1 2'", "['a=1 2']"], ["a=1 2"]),
    ],
)
def test_every_source_gives_the_same_value(load, name, arguments, ini, toml_values, expected):
    assert load("pytest.ini", "", *arguments).get(name) == expected
    assert load("pytest.ini", f"[pytest]\nkvctl_{name} = {ini}").get(name) == expected
    for file, table in TOML_TABLES:
        for value in toml_values:
            assert load(file, f"{table}\nkvctl_{name} = {value}").get(name) == expected


def test_the_command_line_overrides_a_toml_file(load) -> None:
    text = "[pytest]\nkvctl_nodes = 3\nkvctl_r = 3\nkvctl_linearizable = ''"
    values = load("pytest.toml", text, "--kvctl-nodes=5", "-okvctl_r=1", "-okvctl_linearizable=")
    assert (values["nodes"], values["r"], values.get("linearizable")) == (5, 1, None)


@pytest.mark.parametrize("line", ["nodes = true", "nodes = [3]", "runs = 0", "linearizable = 1"])
def test_an_invalid_value_is_a_usage_error(load, line: str) -> None:
    with pytest.raises(pytest.UsageError, match=f"kvctl_{line.split(maxsplit=1)[0]} must be"):
        load("pytest.toml", f"[pytest]\nkvctl_{line}")


@pytest.mark.parametrize(
    "line",
    [
        *("mode = bogus", "engine = bogus", "cassandra_version = 3.0", "set = Bad Name=1"),
        *("r = -1", "w = 0", "replicas = 0", "nodes = 100000"),
        pytest.param(f"linearizable = {'k' * 2000}", id="long prefix"),
    ],
)
def test_a_value_that_no_cluster_accepts_is_a_usage_error(load, line: str) -> None:
    with pytest.raises(pytest.UsageError, match=f"kvctl_{line.split(maxsplit=1)[0]}"):
        load("pytest.ini", f"[pytest]\nkvctl_{line}")


def test_a_table_that_pytest_ignores_has_no_effect(load) -> None:
    text = "[pytest]\nkvctl_nodes = 7\nkvctl_r = 1\n[tool.pytest.ini_options]\nkvctl_nodes = 3"
    values = load("pyproject.toml", text)
    assert (values["nodes"], values.get("r")) == (3, None)


def test_a_misplaced_table_has_no_effect_even_if_it_has_the_only_settings(load) -> None:
    text = "[pytest]\nkvctl_nodes = 7\n[tool.pytest.ini_options]\nxfail_strict = true"
    assert "nodes" not in load("pyproject.toml", text)
