"""Who may import what: the core stays pure, and imports go downward only.

Read from the syntax trees, so an import counts wherever it stands, in a function too; only what is
under `if TYPE_CHECKING:` does not run and does not count.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
SOURCE_ROOTS = (ROOT, ROOT / "node")
"""Where the packages lie: `kvctl` at the top, `kvctl_node` in the folder `node`."""
PURE_MODULES = (
    *("__future__", "abc", "base64", "binascii", "bisect", "collections", "dataclasses", "difflib"),
    *("enum", "fractions", "functools", "hashlib", "heapq", "itertools", "math", "mmh3", "msgspec"),
    *("operator", "re", "struct", "types", "typing"),
)
"""The only libraries that the protocol core may use: none reads a clock or performs I/O."""
IO_BUILTINS = {"open", "print", "input", "__import__"}
FILE_LOADERS = ("kvctl_node.config.loader", "kvctl_node.config.node_layout")
"""Modules that read files for the server and the CLI. They are not part of the core."""

PURE_FOR_KVCTL = (
    "kvctl_node.VERSION",
    "kvctl_node._compat",
    "kvctl_node.causality",
    "kvctl_node.config",
    "kvctl_node.errors",
    "kvctl_node.is_later",
    "kvctl_node.ring",
    "kvctl_node.topology",
    "kvctl_node.ports",
    "kvctl_node.protocol",
)
"""What kvctl may use of the node; beside it only what `OUTSIDE_FOR_KVCTL` names."""
OUTSIDE_FOR_KVCTL = (
    "kvctl_node.runtime.curve_keys",  # makes and loads keys
    "kvctl_node.runtime.python_gc",  # collects garbage between turns, in any process
    "kvctl_node.runtime.fd_limits",  # knows how many open files a node needs
    "kvctl_node.runtime.transport.poller",  # waits for ZeroMQ sockets, in any process
    "kvctl_node.storage.migrations",  # bring the disks of stopped nodes to the present data format
    "kvctl_node.storage.offline_identity",  # reads what a stopped node's disk says of its past
)
NODE_ROOMS = (
    "__main__",
    "server",
    "runtime",
    "core",
    "coordinator",
    "storage",
    "replication",
    "consensus",
    "membership",
    "ports",
    "topology",
    "ring",
    "protocol",
    "causality",
    "config",
    "errors",
    "_compat",
)
"""The rooms and single modules of the node, from the top down: each may import those below it."""


def sources(package: str) -> list[Path]:
    found = sorted(path for root in SOURCE_ROOTS for path in (root / package).rglob("*.py"))
    assert found, f"no sources of {package}"
    return found


def module_parts(path: Path) -> tuple[str, ...]:
    """("kvctl_node", "ring", "claim") for the file of that module."""
    [root] = [root for root in reversed(SOURCE_ROOTS) if path.is_relative_to(root)][:1]
    return path.relative_to(root).with_suffix("").parts


@cache
def tree_of(path: Path) -> ast.Module:
    """A file as Python reads it; each is read once for all tests."""
    return ast.parse(path.read_bytes(), str(path))


def is_type_checking(test: ast.expr) -> bool:
    return (isinstance(test, ast.Name) and test.id == "TYPE_CHECKING") or (
        isinstance(test, ast.Attribute) and test.attr == "TYPE_CHECKING"
    )


def statements(node: ast.AST, *, for_types: bool = False) -> Iterator[ast.AST]:
    """All statements below that can run; `for_types`: and those that only a type checker sees."""
    children = ast.iter_child_nodes(node)
    if isinstance(node, ast.If) and is_type_checking(node.test) and not for_types:
        children = iter(node.orelse)
    for child in children:
        if not isinstance(child, ast.expr):
            yield child
            yield from statements(child, for_types=for_types)


@cache
def imports_of(path: Path, *, for_types: bool = False) -> frozenset[str]:
    """Every module a file may import when it runs, with the names taken from it appended."""
    package = module_parts(path)
    found: set[str] = set()
    for node in statements(tree_of(path), for_types=for_types):
        if isinstance(node, ast.Import):
            found.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = list(package[: -node.level]) if node.level else []
            module = ".".join([*base, *([node.module] if node.module else [])])
            found.update(f"{module}.{alias.name}" for alias in node.names)
    return frozenset(found)


def module_name(path: Path) -> str:
    """The name by which a file is imported."""
    return ".".join(module_parts(path)).removesuffix(".__init__")


def type_imports(package: str) -> dict[str, set[str]]:
    """Module → the modules of the package that it imports, for types alone included."""
    known = {module_name(path): path for path in sources(package)}
    imported: dict[str, set[str]] = {}
    for name, path in known.items():
        taken = imports_of(path, for_types=True)
        modules = {one if one in known else one.rpartition(".")[0] for one in taken}
        imported[name] = modules & known.keys()
    return imported


def in_circles(imported: dict[str, set[str]]) -> set[str]:
    """The modules that import themselves, by way of others."""
    found = set()
    for name, others in imported.items():
        reached: set[str] = set()
        ahead = [*others]
        while ahead:
            module = ahead.pop()
            if module not in reached:
                reached.add(module)
                ahead += imported[module]
        if name in reached:
            found.add(name)
    return found


def is_within(module: str, package: str) -> bool:
    return module == package or module.startswith(package + ".")


def is_used_for_types_only(path: Path, module: str) -> bool:
    """Whether every mention of `module` stands in an annotation."""
    tree = tree_of(path)
    mentions = {
        id(node) for node in ast.walk(tree) if isinstance(node, ast.Name) and node.id == module
    }
    for node in ast.walk(tree):
        annotations: list[ast.expr | None] = []
        if isinstance(node, ast.FunctionDef):
            annotations = [node.returns]
        elif isinstance(node, ast.arg | ast.AnnAssign):
            annotations = [node.annotation]
        for annotation in annotations:
            if annotation is not None:
                mentions -= {id(one) for one in ast.walk(annotation)}
    return not mentions


def core_sources() -> list[Path]:
    """The pure part of the node."""
    outside = ("runtime", "storage", "_compat")
    return [
        path
        for path in sources("kvctl_node")
        if module_parts(path)[1] not in (*outside, "server", "__main__")
        and module_name(path) not in FILE_LOADERS
    ]


def imports_into(paths: Sequence[Path], *packages: str, but: Sequence[str] = ()) -> list[str]:
    """Which of these files import something of these packages, and what; `but` is allowed."""
    assert paths
    return [
        f"{path.relative_to(ROOT)} imports {module}"
        for path in paths
        for module in imports_of(path)
        if any(is_within(module, one) for one in packages)
        and not any(is_within(module, one) for one in but)
    ]


def test_the_core_performs_no_io_and_reads_no_clock() -> None:
    for path in core_sources():
        imported = {module.partition(".")[0] for module in imports_of(path)}
        assert imported - {*PURE_MODULES, "kvctl_node", "random"} == set(), path
        names = {node.id for node in ast.walk(tree_of(path)) if isinstance(node, ast.Name)}
        assert names & IO_BUILTINS == set(), path


def test_the_core_uses_only_the_random_generator_that_it_is_given() -> None:
    for path in core_sources():
        assert imports_into([path], "random") in ([], [f"{path.relative_to(ROOT)} imports random"])
        assert is_used_for_types_only(path, "random"), path


def test_the_core_imports_no_module_that_performs_io() -> None:
    impure = ("kvctl_node.runtime", "kvctl_node.storage", *FILE_LOADERS)
    assert imports_into(core_sources(), *impure) == []


def test_imports_in_the_node_run_downward_from_room_to_room() -> None:
    broken = []
    for path in sources("kvctl_node"):
        room, *_ = module_parts(path)[1:]
        if room == "__init__":
            continue
        for module in imports_of(path):
            if is_within(module, "kvctl_node"):
                other = module.split(".")[1]
                if NODE_ROOMS.index(other) < NODE_ROOMS.index(room):
                    broken.append(f"{path.relative_to(ROOT)} imports {module}")
    assert broken == []


@pytest.mark.parametrize("package", ["kvctl_node", "kvctl"])
def test_no_modules_import_each_other_in_a_circle(package: str) -> None:
    """Not for types alone either: who needs the other's type cannot be understood without it."""
    assert in_circles(type_imports(package)) == set()


def test_no_rooms_of_kvctl_import_each_other_in_a_circle() -> None:
    rooms: dict[str, set[str]] = {}
    for name, others in type_imports("kvctl").items():
        room = ".".join(name.split(".")[:2])
        if room != "kvctl":  # what users import, from all of them
            found = {".".join(other.split(".")[:2]) for other in others}
            rooms.setdefault(room, set()).update(found - {room, "kvctl"})
    assert in_circles(rooms) == set()


def test_storage_and_runtime_do_not_know_each_other() -> None:
    assert imports_into(sources("kvctl_node/runtime"), "kvctl_node.storage") == []
    assert imports_into(sources("kvctl_node/storage"), "kvctl_node.runtime") == []


@pytest.mark.parametrize(
    ("module", "places"),
    [
        ("zmq", ("node/kvctl_node/runtime",)),
        ("sqlite3", ("node/kvctl_node/storage",)),
        ("threading", ("node/kvctl_node/storage",)),
        ("asyncio", ()),
        ("signal", ("node/kvctl_node/runtime",)),
        ("subprocess", ("node/kvctl_node/runtime",)),
    ],
)
def test_in_the_node_each_door_to_the_world_is_in_one_place(
    module: str, places: tuple[str, ...]
) -> None:
    importers = imports_into(sources("kvctl_node"), module)
    assert [one for one in importers if not one.startswith(places)] == []


def test_the_node_never_imports_kvctl() -> None:
    assert imports_into(sources("kvctl_node"), "kvctl") == []


def test_kvctl_uses_of_the_node_only_what_is_pure() -> None:
    """The lab runs nodes in its own process, and nobody else does."""
    others = [path for path in sources("kvctl") if module_parts(path)[1] not in ("lab", "sim")]
    assert imports_into(others, "kvctl_node", but=(*PURE_FOR_KVCTL, *OUTSIDE_FOR_KVCTL)) == []


def test_the_checkers_know_neither_clusters_nor_clients() -> None:
    """They judge the history of any store; what runs workloads and faults stands beside them."""
    reading = (
        "kvctl.text.json_stream",
        "kvctl.text.problem_summary",
        "kvctl_node.config.parsing",
    )
    allowed = ("kvctl.check", "kvctl.errors", "kvctl_node.errors", *reading)
    assert imports_into(sources("kvctl/check"), "kvctl", "kvctl_node", but=allowed) == []


def test_the_model_of_the_dashboard_knows_no_screen_and_reads_no_clock() -> None:
    """Not for types either. Only the live feed touches the world; a diagram only writes times."""
    allowed = {"live": "zmq", "process_lookup": "time", "space_time": "time"}
    screens = {"textual", "rich", "typer", "kvctl.dashboard", "kvctl.cli"}
    for path in sources("kvctl/analysis"):
        unwanted = {*screens, "threading", "time", "zmq"} - {allowed.get(path.stem)}
        for module in imports_of(path, for_types=True):
            assert not any(is_within(module, one) for one in unwanted), (path, module)


def test_what_kvctl_uses_for_keys_stays_small() -> None:
    """`kvctl_node.runtime.curve_keys` must not drag the rest of the runtime into kvctl."""
    imported = imports_of(ROOT / "node/kvctl_node/runtime/curve_keys.py")
    assert {module for module in imported if is_within(module, "kvctl_node")} == {
        "kvctl_node.config.NAME_PATTERN",
        "kvctl_node.config.parsing.DECODE_ERRORS",
        "kvctl_node.errors.ConfigError",
    }


# ------------------------------------------------------------------ the reader of imports itself


def test_circles_are_found_and_whatever_leads_there_or_away_is_not_in_them() -> None:
    imported = {"a": {"b"}, "b": {"c"}, "c": {"b", "d"}, "d": {"e"}, "e": {"f"}, "f": {"e"}}
    assert in_circles(imported) == {"b", "c", "e", "f"}
    assert in_circles({**imported, "c": {"d"}}) == {"e", "f"}


def test_imports_are_found_wherever_they_stand() -> None:
    tree = ast.parse(
        "import time\n"
        "from typing import TYPE_CHECKING\n"
        "if TYPE_CHECKING:\n    import zmq\nelse:\n    import socket\n"
        "def f():\n    from os import path\n"
    )
    found = {
        alias.name
        for node in statements(tree)
        if isinstance(node, ast.Import)
        for alias in node.names
    }
    assert found == {"time", "socket"}
    assert any(isinstance(one, ast.ImportFrom) and one.module == "os" for one in statements(tree))


def test_the_story_of_a_put_names_files_that_exist() -> None:
    package = ROOT / "node" / "kvctl_node"
    story = ast.get_docstring(tree_of(package / "__init__.py")) or ""
    named = re.findall(r"\b[a-z_]+(?:/[a-z_]+)+\b", story)
    assert len(set(named)) >= 15
    assert [name for name in named if not (package / f"{name}.py").exists()] == []


def lines_of_code(function: ast.FunctionDef | ast.AsyncFunctionDef) -> int:
    """Count the lines of a function without its docstring, which may be a command's help text."""
    first = function.body[0]
    has_docstring = ast.get_docstring(function) is not None
    docstring = (first.end_lineno or 0) - first.lineno + 1 if has_docstring else 0
    return (function.end_lineno or 0) - function.lineno + 1 - docstring


@pytest.mark.parametrize("docstring", ["", '    """Summary.\n\n    Details.\n    """\n'])
def test_the_length_of_a_function_excludes_its_docstring(docstring: str) -> None:
    [function] = ast.parse(f'def f():\n{docstring}    x = """\n"""\n    return x\n').body
    assert isinstance(function, ast.FunctionDef)
    assert lines_of_code(function) == 4


def test_no_function_has_more_than_sixty_lines() -> None:
    assert [
        f"{path.name}: {node.name}"
        for path in (*sources("kvctl"), *sources("kvctl_node"))
        for node in statements(tree_of(path))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and lines_of_code(node) > 60
    ] == []
