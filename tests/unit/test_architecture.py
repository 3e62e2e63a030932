"""Tests that the node's core performs no I/O and that layers import only from lower layers.

Imports are read from the syntax trees, so imports inside functions count too. Imports under
`if TYPE_CHECKING:` do not run, and count only in tests that say so.
"""

import ast
import re
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

import pytest

from tests.support.code_layout import documented_layers, is_extension, layer_of

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
SOURCE_ROOTS = (ROOT, ROOT / "node")
"""The source roots: `kvctl` is in the repository root and `kvctl_node` is in `node`."""
PURE_MODULES = (
    *("abc", "base64", "binascii", "bisect", "collections", "dataclasses", "difflib"),
    *("enum", "fractions", "functools", "hashlib", "heapq", "itertools", "math", "mmh3", "msgspec"),
    *("codecs", "json", "operator", "re", "shlex", "struct", "types", "typing"),
)
"""The only libraries that the protocol core may use: none reads a clock or performs I/O."""
IO_BUILTINS = {"open", "print", "input", "__import__"}
FILE_LOADERS = (
    "kvctl_node.config.loader",
    "kvctl_node.config.node_layout",
    "kvctl_node.config.permissions",
)
"""Modules that read files for the server and the CLI. They are not part of the core."""

PURE_FOR_KVCTL = (
    "kvctl_node.VERSION",
    "kvctl_node.__version__",
    "kvctl_node.advice",
    "kvctl_node.causality",
    "kvctl_node.config",
    "kvctl_node.core.admin.records",
    "kvctl_node.errors",
    "kvctl_node.shell_quoting",
    "kvctl_node.is_later",
    "kvctl_node.membership.failure_detector.window_ms",
    "kvctl_node.membership.pace",
    "kvctl_node.membership.rebuild_reason",
    "kvctl_node.replication.anti_entropy.merkle_pair.MerkleLevel",
    "kvctl_node.replication.anti_entropy.merkle_pair.hash_children",
    "kvctl_node.replication.replica.gc_marks.newest_stamp_ms",
    "kvctl_node.replication.replica.merkle_tree.HASH_BYTES",
    "kvctl_node.replication.replica.merkle_tree.hash_leaf",
    "kvctl_node.ring",
    "kvctl_node.topology",
    "kvctl_node.ports",
    "kvctl_node.protocol",
    "kvctl_node.runtime.faults.link_delays",
    "kvctl_node.runtime.faults.link_faults",
    "kvctl_node.storage.load_format",
)
"""The pure node modules that kvctl may import. `IMPURE_FOR_KVCTL` lists the only others."""
DURABLE_FILE = "kvctl_node.storage.disk.durable_file"
IMPURE_FOR_KVCTL = (
    DURABLE_FILE,  # writes files that survive a power failure, in any process
    "kvctl_node.runtime.curve_keys",  # creates and loads keys
    "kvctl_node.runtime.python_gc",  # runs GC between turns, in any process
    "kvctl_node.runtime.faults.shared_counts",  # counts a fault's messages, in any process
    "kvctl_node.runtime.fd_limits",  # computes a node's open file limit
    "kvctl_node.runtime.logs.rotating_file",  # limits the size of a log, in any process
    "kvctl_node.runtime.send_marker",  # removes the markers of deleted nodes
    "kvctl_node.runtime.slow_motion_lease",  # reads the lease, in any process
    "kvctl_node.runtime.transport.curve_sockets",  # connects to a node, from any process
    "kvctl_node.runtime.transport.poller",  # polls ZeroMQ sockets, in any process
    "kvctl_node.runtime.transport.unix_sockets",  # finds a node's Unix socket, in any process
    "kvctl_node.storage.damaged_store",  # reads the files in lost+found
    "kvctl_node.storage.disk.access",  # checks the permissions of a node's files
    "kvctl_node.storage.disk.directory_lock",  # names the lock that reveals a running node
    "kvctl_node.storage.lost_found",  # holds what recovery discards, from any process
    "kvctl_node.storage.migrations",  # upgrades the data format of stopped nodes
    "kvctl_node.storage.offline_check",  # verifies the checksums of a stopped node
    "kvctl_node.storage.offline_identity",  # reads a stopped node's identity from disk
    "kvctl_node.storage.offline_store",  # reads the records of a stopped node
    "kvctl_node.storage.outdated_disks",  # compares the disks of stopped nodes
    "kvctl_node.storage.salvage",  # replaces the store of a stopped node
)
LAYER_TABLES = ("kvctl_node", "kvctl")
"""The packages whose layers CONTRIBUTING.md tabulates."""
EXTENSION_ENTRY_POINTS = {
    "kvctl",  # exports the public names on first use
    "kvctl.api",  # Cluster.check
    "kvctl.bench.worker",  # --target
    "kvctl.cli.commands.load",  # --target
    "kvctl.cli.registry",  # the table of commands
    "kvctl.cli.target_client",  # --target
    "kvctl.deferred",  # the processes of the autoscaler and the gateways
    "kvctl.demos.play",  # --lab
    "kvctl.engine.registry",  # the table of engines
}
"""The only core modules that load an extension, each inside a function or by its name."""


@cache
def sources(package: str) -> list[Path]:
    paths = sorted(path for root in SOURCE_ROOTS for path in (root / package).rglob("*.py"))
    assert paths, f"no sources of {package}"
    return paths


@cache
def module_parts(path: Path) -> tuple[str, ...]:
    """Return the parts of a file's module name, such as `("kvctl_node", "ring", "claim")`."""
    [root] = [root for root in reversed(SOURCE_ROOTS) if path.is_relative_to(root)][:1]
    return path.relative_to(root).with_suffix("").parts


@cache
def parse_file(path: Path) -> ast.Module:
    """Parse a file once for all tests."""
    return ast.parse(path.read_bytes(), str(path))


def is_type_checking(test: ast.expr) -> bool:
    return (isinstance(test, ast.Name) and test.id == "TYPE_CHECKING") or (
        isinstance(test, ast.Attribute) and test.attr == "TYPE_CHECKING"
    )


def statements(node: ast.AST, *, for_types: bool = False) -> Iterator[ast.AST]:
    """Yield all nested statements. `for_types` includes those under `if TYPE_CHECKING:`."""
    children = ast.iter_child_nodes(node)
    if isinstance(node, ast.If) and is_type_checking(node.test) and not for_types:
        children = iter(node.orelse)
    for child in children:
        if not isinstance(child, ast.expr):
            yield child
            yield from statements(child, for_types=for_types)


@cache
def file_imports(path: Path, *, for_types: bool = False) -> frozenset[str]:
    """Return the modules that a file imports, with `from` imports as `module.name`."""
    package = module_parts(path)
    imported: set[str] = set()
    for node in statements(parse_file(path), for_types=for_types):
        if isinstance(node, ast.Import):
            imported.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = list(package[: -node.level]) if node.level else []
            module = ".".join([*base, *([node.module] if node.module else [])])
            imported.update(f"{module}.{alias.name}" for alias in node.names)
    return frozenset(imported)


def module_name(path: Path) -> str:
    """Return the dotted name under which a file is imported."""
    return ".".join(module_parts(path)).removesuffix(".__init__")


def type_imports(package: str) -> dict[str, set[str]]:
    """Map each module in `package` to those it imports from it, including for types only."""
    known = {module_name(path): path for path in sources(package)}
    imported: dict[str, set[str]] = {}
    for name, path in known.items():
        targets = file_imports(path, for_types=True)
        modules = {target if target in known else target.rpartition(".")[0] for target in targets}
        imported[name] = modules & known.keys()
    return imported


def modules_in_cycles(imported: dict[str, set[str]]) -> set[str]:
    """Return the modules that import themselves, directly or indirectly."""
    cyclic = set()
    for name, others in imported.items():
        reached: set[str] = set()
        pending = [*others]
        while pending:
            module = pending.pop()
            if module not in reached:
                reached.add(module)
                pending += imported[module]
        if name in reached:
            cyclic.add(name)
    return cyclic


def is_within(module: str, package: str) -> bool:
    return module == package or module.startswith(package + ".")


def is_used_for_types_only(path: Path, module: str) -> bool:
    """Return True if `module` is referenced only in annotations."""
    tree = parse_file(path)
    mentions = {
        id(node) for node in ast.walk(tree) if isinstance(node, ast.Name) and node.id == module
    }
    if not mentions:
        return True
    for node in ast.walk(tree):
        annotations: list[ast.expr | None] = []
        if isinstance(node, ast.FunctionDef):
            annotations = [node.returns]
        elif isinstance(node, ast.arg | ast.AnnAssign):
            annotations = [node.annotation]
        for annotation in annotations:
            if annotation is not None:
                mentions -= {id(child) for child in ast.walk(annotation)}
    return not mentions


def core_sources() -> list[Path]:
    """Return the source files of the node's I/O-free core."""
    outside = ("runtime", "storage")
    return [
        path
        for path in sources("kvctl_node")
        if module_parts(path)[1] not in (*outside, "server", "launcher", "__main__")
        and module_name(path) not in FILE_LOADERS
    ]


def imports_into(paths: Sequence[Path], *packages: str, allowed: Sequence[str] = ()) -> list[str]:
    """Describe each import of `packages` in `paths`, except for imports of `allowed`."""
    assert paths
    return [
        f"{path.relative_to(ROOT)} imports {module}"
        for path in paths
        for module in file_imports(path)
        if any(is_within(module, package) for package in packages)
        and not any(is_within(module, package) for package in allowed)
    ]


def test_the_core_performs_no_io_and_reads_no_clock() -> None:
    for path in core_sources():
        imported = {module.partition(".")[0] for module in file_imports(path)}
        assert imported - {*PURE_MODULES, "kvctl_node", "random"} == set(), path
        names = {node.id for node in ast.walk(parse_file(path)) if isinstance(node, ast.Name)}
        assert names & IO_BUILTINS == set(), path


def test_the_core_uses_only_the_random_generator_that_it_is_given() -> None:
    for path in core_sources():
        assert imports_into([path], "random") in ([], [f"{path.relative_to(ROOT)} imports random"])
        assert is_used_for_types_only(path, "random"), path


def test_the_core_imports_no_module_that_performs_io() -> None:
    impure = ("kvctl_node.runtime", "kvctl_node.storage", *FILE_LOADERS)
    assert imports_into(core_sources(), *impure) == []


def subpackage_imports(package: str) -> dict[str, set[str]]:
    """Map each layer to the others that it imports, even for types.

    The package's own `__init__` is left out, because it re-exports from every subpackage. So are
    the extensions that the core's entry points load on demand.
    """
    imported: dict[str, set[str]] = {}
    for name, others in type_imports(package).items():
        if name != package:
            on_demand = extension_modules() if name in EXTENSION_ENTRY_POINTS else set()
            source = layer_of(name)
            targets = set(map(layer_of, others - {package} - on_demand))
            imported.setdefault(source, set()).update(targets - {source})
    return imported


@pytest.mark.parametrize("package", LAYER_TABLES)
def test_layers_import_only_downward(package: str) -> None:
    layers, imported = documented_layers(package), subpackage_imports(package)
    assert layers.keys() == imported.keys(), "update CONTRIBUTING.md or extensions/__init__.py"
    assert [
        f"{source} imports {target}"
        for source, targets in imported.items()
        for target in targets
        if layers[target] > layers[source]
    ] == []


@cache
def extension_modules() -> set[str]:
    return set(filter(is_extension, map(module_name, sources("kvctl"))))


def sources_outside_extensions() -> list[Path]:
    return [path for path in sources("kvctl") if module_name(path) not in extension_modules()]


def imports_extension(statement: ast.AST) -> bool:
    if isinstance(statement, ast.Import):
        return any(alias.name in extension_modules() for alias in statement.names)
    if isinstance(statement, ast.ImportFrom):
        submodules = (f"{statement.module}.{alias.name}" for alias in statement.names)
        return not extension_modules().isdisjoint((statement.module, *submodules))
    return False


def names_extension(node: ast.AST) -> bool:
    """Return True for a string such as "kvctl.extensions.lab.cli", also with ":lab"."""
    is_string = isinstance(node, ast.Constant) and isinstance(node.value, str)
    return is_string and node.value.partition(":")[0] in extension_modules()


def test_only_the_listed_modules_reach_an_extension() -> None:
    reaching = {
        module_name(path)
        for path in sources_outside_extensions()
        if any(map(imports_extension, statements(parse_file(path))))
        or any(map(names_extension, ast.walk(parse_file(path))))
    }
    assert reaching == EXTENSION_ENTRY_POINTS


def test_extensions_are_imported_only_inside_functions() -> None:
    for path in sources_outside_extensions():
        nodes = list(statements(parse_file(path)))
        eager_imports = set(filter(imports_extension, nodes))
        for node in nodes:
            if eager_imports and isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                eager_imports -= set(statements(node))
        assert list(map(ast.unparse, eager_imports)) == [], path


def test_no_lower_layer_reaches_a_higher_one_through_the_public_names() -> None:
    """`kvctl.Cluster` and `kvctl.connect` are upward imports that the layer test cannot see."""
    layers = documented_layers("kvctl")
    assert [
        name
        for name, others in type_imports("kvctl").items()
        if name != "kvctl" and "kvctl" in others and layers[layer_of(name)] <= layers["api"]
    ] == []


@pytest.mark.parametrize("package", ["kvctl_node", "kvctl"])
def test_modules_have_no_import_cycles(package: str) -> None:
    """Type-only imports count toward cycles, because they also create dependencies."""
    assert modules_in_cycles(type_imports(package)) == set()


@pytest.mark.parametrize("package", LAYER_TABLES)
def test_subpackages_have_no_import_cycles(package: str) -> None:
    assert modules_in_cycles(subpackage_imports(package)) == set()


def test_the_parts_of_simulate_import_only_those_that_follow_them_in_its_overview() -> None:
    overview = ast.get_docstring(parse_file(ROOT / "kvctl/extensions/simulate/__init__.py")) or ""
    parts = re.findall(r"^\* `(\w+)`", overview, re.MULTILINE)
    assert [
        f"{source} imports {target}"
        for source, targets in type_imports("kvctl/extensions/simulate").items()
        for target in targets
        if parts.index(target.split(".")[3]) < parts.index(source.split(".")[3])
    ] == []


def test_storage_and_runtime_do_not_import_each_other() -> None:
    runtime = sources("kvctl_node/runtime")
    assert imports_into(runtime, "kvctl_node.storage", allowed=[DURABLE_FILE]) == []
    assert imports_into(sources("kvctl_node/storage"), "kvctl_node.runtime") == []


@pytest.mark.parametrize(
    ("module", "places"),
    [
        ("zmq", ("node/kvctl_node/runtime",)),
        ("sqlite3", ("node/kvctl_node/storage",)),
        (
            "threading",
            ("node/kvctl_node/storage", "node/kvctl_node/runtime/transport/unix_listeners"),
        ),
        ("asyncio", ()),
        ("signal", ("node/kvctl_node/runtime",)),
        ("subprocess", ("node/kvctl_node/runtime",)),
    ],
)
def test_each_io_library_is_confined_to_one_node_package(
    module: str, places: tuple[str, ...]
) -> None:
    importers = imports_into(sources("kvctl_node"), module)
    assert [importer for importer in importers if not importer.startswith(places)] == []


def test_the_node_never_imports_kvctl() -> None:
    assert imports_into(sources("kvctl_node"), "kvctl") == []


def test_kvctl_imports_only_allowed_node_modules() -> None:
    """The lab and the simulators are exempt because they run nodes in-process."""
    exempt = ("extensions.lab", "extensions.simulated_cluster", "extensions.simulate")
    others = [path for path in sources("kvctl") if ".".join(module_parts(path)[1:3]) not in exempt]
    assert imports_into(others, "kvctl_node", allowed=(*PURE_FOR_KVCTL, *IMPURE_FOR_KVCTL)) == []


def test_checkers_import_neither_clusters_nor_clients() -> None:
    """The checkers work on any store's history. Workloads and faults are in other packages."""
    text_helpers = (
        "kvctl.text.json_stream",
        "kvctl.text.memory_guard",
        "kvctl.text.problem_summary",
        "kvctl.text.sizes",
        "kvctl_node.config.parsing",
    )
    errors = ("kvctl.errors", "kvctl_node.errors")
    allowed = ("kvctl.extensions.check", "kvctl.schemas.history", *errors, *text_helpers)
    assert (
        imports_into(sources("kvctl/extensions/check"), "kvctl", "kvctl_node", allowed=allowed)
        == []
    )


def test_analysis_imports_no_ui_and_reads_no_clock() -> None:
    """Code that is independent of the screen must not import UI code or read a clock.

    The import rule also covers type-only imports. Only the live feeds do I/O, and diagrams only
    format times.
    """
    allowed = {
        "live": {"zmq"},
        "poll_connection": {"zmq"},
        "event_reader": {"zmq"},
        "survey": {"threading", "time"},
        "process_lookup": {"time"},
        "divergent_key_checks": {"time"},
        "space_time": {"time"},
    }
    ui_modules = {"textual", "rich", "typer", "kvctl.dashboard", "kvctl.cli"}
    packages = ("analysis", "dashboard/charts", "dashboard/feeds", "dashboard/model")
    headless = [f"kvctl.{package.replace('/', '.')}" for package in packages]
    for path in (path for package in packages for path in sources(f"kvctl/{package}")):
        unwanted = {*ui_modules, "threading", "time", "zmq"} - allowed.get(path.stem, set())
        for module in file_imports(path, for_types=True):
            if not any(is_within(module, package) for package in headless):
                assert not any(is_within(module, package) for package in unwanted), (path, module)


def test_curve_keys_has_minimal_imports() -> None:
    """`kvctl_node.runtime.curve_keys` must not drag the rest of the runtime into kvctl."""
    imported = file_imports(ROOT / "node/kvctl_node/runtime/curve_keys.py")
    assert {module for module in imported if is_within(module, "kvctl_node")} == {
        "kvctl_node.advice.Advice",
        "kvctl_node.config.NAME_PATTERN",
        "kvctl_node.config.parsing.DECODE_ERRORS",
        "kvctl_node.config.permissions.hint_if_denied",
        "kvctl_node.errors.ConfigError",
        DURABLE_FILE,
    }


# ------------------------------------------------------------------ import analysis helpers


def test_cycle_detection_excludes_modules_that_only_lead_in_or_out() -> None:
    imported = {"a": {"b"}, "b": {"c"}, "c": {"b", "d"}, "d": {"e"}, "e": {"f"}, "f": {"e"}}
    assert modules_in_cycles(imported) == {"b", "c", "e", "f"}
    assert modules_in_cycles({**imported, "c": {"d"}}) == {"e", "f"}


def test_imports_are_found_in_nested_statements() -> None:
    tree = ast.parse(
        "import time\n"
        "from typing import TYPE_CHECKING\n"
        "if TYPE_CHECKING:\n    import zmq\nelse:\n    import socket\n"
        "def f():\n    from os import path\n"
    )
    imported = {
        alias.name
        for node in statements(tree)
        if isinstance(node, ast.Import)
        for alias in node.names
    }
    assert imported == {"time", "socket"}
    assert any(
        isinstance(statement, ast.ImportFrom) and statement.module == "os"
        for statement in statements(tree)
    )


def test_put_walkthrough_names_existing_files() -> None:
    package = ROOT / "node" / "kvctl_node"
    walkthrough = ast.get_docstring(parse_file(package / "__init__.py")) or ""
    named = re.findall(r"\b[a-z_]+(?:/[a-z_]+)+\b", walkthrough)
    assert len(set(named)) >= 15
    paths = [package / name for name in named]
    assert [path for path in paths if not (path.is_dir() or path.with_suffix(".py").exists())] == []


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
        for node in statements(parse_file(path))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and lines_of_code(node) > 60
    ] == []


def test_cassandra_does_not_import_the_builtin_engine() -> None:
    imports = {
        (module_name(path), imported)
        for path in sources("kvctl/extensions/cassandra")
        for imported in file_imports(path, for_types=True)
        if imported.startswith("kvctl.cluster.")
    }
    assert imports == set()
