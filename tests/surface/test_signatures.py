"""Tests that Python's introspection works on every documented name.

An annotation that names an import under `TYPE_CHECKING` cannot be evaluated, so the public
functions must quote it.
"""

import inspect
import pkgutil
import pydoc
from collections.abc import Iterator
from unittest import mock

import pytest

import kvctl.extensions.pytest_plugin
from tests.surface.public_surface import _exported_paths, _is_ours, _own_classes

pytestmark = pytest.mark.slow


def documented() -> list:
    """Return the documented classes and functions, and the plugin's hooks and fixtures."""
    exported = map(pkgutil.resolve_name, _exported_paths())
    plugin = [
        inspect.unwrap(value)
        for name, value in vars(kvctl.extensions.pytest_plugin).items()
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
