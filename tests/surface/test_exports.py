"""Tests that `kvctl` exports the types of its documented members and loads each one lazily."""

import ast
import importlib
import inspect
import re
import subprocess
import sys
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

import kvctl
from tests.surface.public_surface import _attributes, _functions, _is_ours, _own_classes

pytestmark = pytest.mark.slow


@cache
def namespace(module_name: str) -> dict[str, object]:
    """Return a module's names, including those that it imports only for type checkers."""
    module = sys.modules[module_name]
    names = dict(vars(module))
    for block in ast.parse(inspect.getsource(module)).body:
        if isinstance(block, ast.If) and ast.unparse(block.test) == "TYPE_CHECKING":
            for statement in block.body:
                if isinstance(statement, ast.ImportFrom) and statement.module:
                    source = importlib.import_module(statement.module)
                    for alias in statement.names:
                        names[alias.asname or alias.name] = getattr(source, alias.name)
    return names


def mentioned_types(value) -> Iterator[type]:
    """Yield kvctl's types in the annotations of a function, or of a class's documented members."""
    annotations = []
    functions = [value]
    if inspect.isclass(value):
        public = set(_attributes(value))
        for base in _own_classes(value):
            fields = get_annotations(base, format=Format.STRING)
            annotations += [(base, fields[name]) for name in public & fields.keys()]
        functions = list(_functions(value).values())
    for function in functions:
        texts = get_annotations(function, format=Format.STRING).values()
        annotations += [(function, text) for text in texts]
    for holder, annotation in annotations:
        for word in re.findall(r"[A-Z]\w+", annotation):
            found = namespace(holder.__module__).get(word)
            if inspect.isclass(found) and _is_ours(found):
                yield found


def test_every_type_of_a_documented_member_is_exported() -> None:
    exported = [value for name in kvctl.__all__ if _is_ours(value := getattr(kvctl, name))]
    assert kvctl.Verdict in mentioned_types(kvctl.Cluster)  # imported only for type checkers
    missing = {
        f"{kind.__module__}.{kind.__name__} (in {value.__name__})"
        for value in exported
        for kind in mentioned_types(value)
        if kind not in exported
    }
    assert missing == set(), "add these to kvctl/__init__.py"


def test_type_checkers_see_the_same_exports() -> None:
    tree = ast.parse(Path(kvctl.__file__).read_bytes())
    block = next(statement for statement in tree.body if isinstance(statement, ast.If))
    static = {
        alias.asname: getattr(importlib.import_module(statement.module), alias.name)
        for statement in block.body
        for alias in statement.names
    }
    assert static == {name: getattr(kvctl, name) for name in kvctl.__all__}


def test_exports_are_loaded_on_first_use() -> None:
    program = """
import sys, kvctl
assert not {"kvctl.client", "msgspec"} & sys.modules.keys()
kvctl.connect, kvctl.GetResult
assert not {"asyncio", "kvctl.api"} & sys.modules.keys()
kvctl.Cluster
assert "kvctl.client.async_client" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
