"""Keeps pytest from rewriting the assertions in kvctl's own modules, once this module is imported.

pytest rewrites every module of a plugin's distribution, so it would compile each one again instead
of using the installed bytecode. That doubles the start-up time of a small test run.
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

_PACKAGES = ("kvctl", "kvctl_node")


class _LibraryFinder:
    """Finds kvctl's modules before pytest's import hook can claim them.

    pytest still rewrites the course's tests, and the modules in a user's own directory that happens
    to be named `kvctl`.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        package, _, _ = name.partition(".")
        if package not in _PACKAGES or name.rpartition(".")[2].startswith("test_"):
            return None
        if path is not None:
            installed = tuple(sys.modules[package].__path__)
            if not any(directory.startswith(installed) for directory in path):
                return None
        return PathFinder.find_spec(name, path, target)


sys.meta_path.insert(0, _LibraryFinder())
