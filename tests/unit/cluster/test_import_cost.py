"""Tests that kvctl modules import no heavy dependencies and that every public name resolves."""

import builtins
import re
import subprocess
import sys

import pytest

import kvctl

PROCESS_CONTROL = ("psutil", "sqlitedict", "textual", "typer", "asyncio")
NODE = ("zmq", "msgspec", "kvctl_node.config", "kvctl_node.errors")


def modules_after(statement: str) -> set[str]:
    code = f"import sys; {statement}; print(*sys.modules)"
    result = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True, timeout=30
    )
    return set(result.stdout.split())


@pytest.mark.sample(every=7, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "unwanted"),
    [
        ("kvctl", NODE),
        ("kvctl.paths", ("zmq", "sqlite3", "platformdirs")),
        ("kvctl.client", ("multiprocessing", "rich", "secrets", "sqlite3", "subprocess")),
        ("kvctl.extensions.pytest_plugin.plugin", (*NODE, "kvctl.errors")),
        ("kvctl.analysis.cluster_view.reducer", ("rich", "zmq")),
        ("kvctl.health.availability", ("rich", "zmq")),
        ("kvctl_node.server", ("kvctl",)),
    ],
)
def test_import_loads_no_unneeded_modules(module: str, unwanted: tuple[str, ...]) -> None:
    baseline = modules_after("import pytest") if "pytest" in module else set()
    loaded = modules_after(f"import {module}") - baseline
    assert module in loaded
    assert loaded.isdisjoint((*PROCESS_CONTROL, *unwanted))


def test_every_public_name_of_the_package_can_be_loaded() -> None:
    for name in kvctl.__all__:
        assert getattr(kvctl, name) is not None
    assert set(kvctl.__all__) <= set(dir(kvctl))


def test_every_error_named_in_public_docstrings_is_exported() -> None:
    named = set()
    for name in kvctl.__all__:
        value = getattr(kvctl, name)
        members = [
            getattr(value, member)
            for member in dir(value)
            if member[0] != "_" or member == "__init__"
        ]
        for text in (value.__doc__, *(member.__doc__ for member in members if callable(member))):
            named |= set(re.findall(r"`([A-Z]\w+Error)`", text or ""))
    assert "UnavailableError" in named
    assert {
        name for name in named if not hasattr(kvctl, name) and not hasattr(builtins, name)
    } == set()


def test_an_unknown_name_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match="no attribute 'nothing'"):
        kvctl.nothing  # noqa: B018
