"""Tests that quick commands import little, since a get in a shell loop pays for every import."""

import json
import subprocess
import sys

import pytest

from kvctl.cli.registry import COMMANDS

HEAVY = (
    "rich",
    "textual",
    "psutil",
    "sqlitedict",
    "sqlite3",
    "asyncio",
    "multiprocessing",
    "prometheus_client",
    "snowballstemmer",
)

PROBE = """
import json, sys
from kvctl.cli.app import main
code = main(sys.argv[1:])
print(json.dumps([code, sorted(sys.modules)]), file=sys.stderr)
"""


def modules_loaded_by(*arguments: str) -> tuple[int, set[str]]:
    """Run a command line in a new process, and return its exit code and imported modules."""
    command = [sys.executable, "-c", PROBE, *arguments]
    process = subprocess.run(command, capture_output=True, check=True, stdin=subprocess.DEVNULL)
    code, modules = json.loads(process.stderr.splitlines()[-1])
    return code, set(modules)


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    "arguments",
    [("get", "k", "-r", "1"), ("put", "k", "v"), ("del", "k"), ("scan", "--limit", "3")],
    ids=lambda a: a[0],
)
def test_data_command_imports_only_what_it_needs(arguments: tuple[str, ...]) -> None:
    code, modules = modules_loaded_by(*arguments)
    assert code == 5, "no cluster should exist"
    assert "kvctl.client" in modules, "the probe must get as far as the client"
    assert "kvctl.cli.render.trace" not in modules
    assert modules.isdisjoint(
        {"kvctl_node.causality.backup_restore", "kvctl_node.ring.partition_map"}
    )
    roots = {module.split(".")[0] for module in modules}
    assert roots.isdisjoint({*HEAVY, "pydantic"})
    loaded = {entry.module for entry in COMMANDS.values()} & modules
    assert loaded == {COMMANDS[arguments[0]].module}, "other commands must not be imported"


@pytest.mark.parametrize("arguments", [("--help",), ("get", "--help")], ids=lambda a: a[0])
def test_help_imports_no_client_or_heavy_modules(arguments: tuple[str, ...]) -> None:
    code, modules = modules_loaded_by(*arguments)
    assert code == 0
    assert modules.isdisjoint({*HEAVY, "zmq", "kvctl.client"})


def test_client_transport_imports_no_slow_standard_modules() -> None:
    """A data command imports it only once it has found a cluster."""
    program = "import sys, kvctl.client.zmq_transport; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"hashlib", "logging", "socket"}.isdisjoint(modules)
