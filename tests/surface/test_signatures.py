"""Tests that Python's introspection works on every documented name, and on callbacks.

An annotation that names an import under `TYPE_CHECKING` cannot be evaluated, so these
functions must quote it.
"""

import ast
import importlib
import inspect
import pkgutil
import pydoc
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from unittest import mock

import pytest

import kvctl.extensions.pytest_plugin.plugin
from tests.support.import_check import PACKAGES, module_names
from tests.surface.public_surface import _exported_paths, _is_ours, _own_classes

pytestmark = pytest.mark.slow


def documented() -> list:
    """Return the documented classes and functions, and the plugin's hooks and fixtures."""
    exported = map(pkgutil.resolve_name, _exported_paths())
    plugin = [
        inspect.unwrap(value)
        for name, value in vars(kvctl.extensions.pytest_plugin.plugin).items()
        if name.startswith(("kvctl_", "pytest_"))
    ]
    return list(dict.fromkeys(value for value in (*exported, *plugin) if _is_ours(value)))


def annotated_parts(value) -> Iterator:
    """Yield a function, or a class's bases with their methods and property getters."""
    if not inspect.isclass(value):
        yield value
        return
    for base in _own_classes(value):
        yield base
        for member in vars(base).values():
            for attribute in ("fget", "func", "__func__"):
                member = getattr(member, attribute, member)  # noqa: PLW2901
            if inspect.isfunction(member):
                yield member


def test_annotations_can_be_evaluated() -> None:
    undefined = set()
    for value in documented():
        for part in annotated_parts(value):
            try:
                inspect.get_annotations(part)
                if inspect.isfunction(part):
                    inspect.signature(part)
            except NameError as error:
                undefined.add(f"{part.__module__}.{part.__qualname__}: {error.name}")
    assert sorted(undefined) == [], "quote these annotations"


def test_help_and_autospec_work() -> None:
    for value in documented():
        assert value.__name__ in pydoc.plain(pydoc.render_doc(value))
        mock.create_autospec(value)


def test_autospec_enforces_the_signature() -> None:
    client = mock.create_autospec(kvctl.Client, instance=True)
    client.put("key", "value", w=3)
    with pytest.raises(TypeError):
        client.put("key", "value", quorum=3)


def broken_annotations(module) -> Iterator[str]:
    """Yield the annotations of a module's functions, even nested ones, that cannot be evaluated."""
    nodes = list(ast.walk(ast.parse(inspect.getsource(module))))
    parameters = {node.name: Any for node in nodes if isinstance(node, ast.TypeVar)}
    for node in nodes:
        annotation = (
            node.annotation if isinstance(node, ast.arg) else getattr(node, "returns", None)
        )
        if annotation:
            try:
                eval(ast.unparse(annotation), vars(module), parameters)
            except (NameError, TypeError, AttributeError) as error:
                yield f"{module.__name__}:{annotation.lineno}: {error}"


@pytest.mark.parametrize("package", ["dashboard", "extensions.lab", "extensions.pytest_plugin"])
def test_callbacks_can_be_inspected(package: str) -> None:
    """Textual and pluggy call `inspect.signature` on each callback, including private ones."""
    broken = []
    for name in module_names(PACKAGES[0]):
        if name.startswith(f"kvctl.{package}"):
            with suppress(ModuleNotFoundError):  # It needs an extra, or a browser.
                broken += broken_annotations(importlib.import_module(name))
    assert broken == [], "quote these annotations"
