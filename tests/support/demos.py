"""Helpers that write scenarios, run several demos at a time, and look for what they leave."""

import json
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil
import pytest

from kvctl.demos.library import load_bundled_scenario, scenario_names

DEMOS = [name for name in scenario_names() if not load_bundled_scenario(name).other_engines]
"""The demos that need no Cassandra."""
NOT_IN_THE_LAB = ("autoscale", "bad-hosts", "latency", "outage", "storage")
LAB_DEMOS = [name for name in DEMOS if name not in NOT_IN_THE_LAB]
_BATCHES = 3
_CONCURRENT_DEMOS = 3


def in_batches(names: Sequence[str]) -> pytest.MarkDecorator:
    """Parametrize a test's `names`, so that `-k DEMO` selects the batch with that demo."""
    batches = [names[first::_BATCHES] for first in range(_BATCHES)]
    return pytest.mark.parametrize("names", batches, ids=",".join)


def play_concurrently(play: Callable[[str, Path], None], names: Sequence[str], root: Path) -> None:
    """Call `play` with each demo and a home of its own, and raise the errors of all that fail."""

    def play_one(name: str) -> None:
        home = root / str(names.index(name))
        home.mkdir(mode=0o700)
        try:
            play(name, home)
            assert leftovers_in(home) == []
        except Exception as error:
            error.add_note(f"in demo {name}")
            raise

    with ThreadPoolExecutor(_CONCURRENT_DEMOS) as pool:
        futures = [pool.submit(play_one, name) for name in names]
    if errors := [error for future in futures if (error := future.exception())]:
        raise BaseExceptionGroup("some demos failed", errors)


def leftovers_in(home: Path) -> list[str]:
    """Return the processes and temporary clusters that remain in this home."""
    processes = [
        " ".join(process.info["cmdline"])
        for process in psutil.process_iter(["cmdline"])
        if any(str(home) in argument for argument in process.info["cmdline"] or ())
    ]
    return processes + [str(path) for path in home.glob("kvctl-*")]


def is_alive(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def write_scenario(folder: Path, *steps: dict[str, Any], cleanup: Sequence[str] = ()) -> Path:
    """Write a scenario for three nodes. Each step is a dict of its fields."""
    lines = ["title = 't'", "cluster.nodes = 3"]
    for section, tables in (("step", steps), ("finally", map(step, cleanup))):
        for table in tables:
            lines += [f"[[{section}]]", *_assignments(table)]
    path = folder / "steps.toml"
    path.write_text("\n".join(lines))
    return path


def step(command: str, **fields: Any) -> dict[str, Any]:
    return {"run": f"kvctl {command}", **fields}


def equals(**expected: Any) -> list[dict[str, Any]]:
    """Return a check for each selector and its expected value."""
    return [{"claim": name, "value": name, "equals": value} for name, value in expected.items()]


def _assignments(table: dict[str, Any]) -> list[str]:
    return [f"{name} = {_toml(value)}" for name, value in table.items()]


def _toml(value: Any) -> str:
    if isinstance(value, dict):
        return f"{{{', '.join(_assignments(value))}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(_toml, value))}]"
    return json.dumps(value)
