"""An import hook that keeps the module paths and names of earlier releases working.

An old module path resolves to the same module object as the new path, so `isinstance` checks and
monkeypatching behave the same through either one. An old top-level name resolves through a module
`__getattr__` (PEP 562), which is added only to the modules that have such names. Nothing is
imported until it is used.

The hook also keeps pytest from rewriting kvctl's assertions. pytest does that for every module of a
plugin's distribution, so it would compile each one again instead of using the installed bytecode.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from operator import attrgetter
from types import ModuleType
from typing import Any


def install_aliases(
    package: str, modules: Mapping[str, str], names: Mapping[str, Mapping[str, str]]
) -> None:
    """Make the old module paths and top-level names of `package` importable.

    `modules` maps each old module path to the current one, or to "" for a package that contained
    only other modules.

    `names` maps a current module path to a table of its old names. The table gives the current name
    for each old one, written as `module:name` if the definition has moved to another module.
    """
    # The hook goes first because pytest's own hook claims every module of a plugin's package.
    sys.meta_path.insert(0, _AliasFinder(package, modules, names))


class _AliasFinder:
    """Finds the modules of one package, by their current paths and their old ones."""

    def __init__(
        self, package: str, modules: Mapping[str, str], names: Mapping[str, Mapping[str, str]]
    ) -> None:
        self._prefix = f"{package}."
        self._directories = tuple(sys.modules[package].__path__)
        self._modules = modules
        self._names = names
        self._parents = {old.rpartition(".")[0] for old in modules}

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in self._modules:
            return ModuleSpec(name, _Loader(self._redirect), is_package=not self._modules[name])  # type: ignore[arg-type]
        if name in self._names or name in self._parents:
            if spec := self._find_without_pytest(name, path, target):
                load = partial(self._load_with_old_names, spec.loader)
                spec.loader = _Loader(load, spec.loader)  # type: ignore[assignment]
            return spec
        if self._is_library_module(name, path):
            return self._find_without_pytest(name, path, target)
        return None

    def _is_library_module(self, name: str, path: Sequence[str] | None) -> bool:
        """Return whether a module belongs to the installed package, and is not a test.

        pytest must still rewrite the course's tests, and the modules in a user's own directory that
        happens to be named `kvctl`.
        """
        if not name.startswith(self._prefix) or name.rpartition(".")[2].startswith("test_"):
            return False
        return any(directory.startswith(self._directories) for directory in path or ())

    def _find_without_pytest(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None
    ) -> ModuleSpec | None:
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if type(finder).__name__ == "AssertionRewritingHook":
                continue
            if spec := finder.find_spec(name, path, target):
                return spec
        return None

    def _redirect(self, module: ModuleType) -> None:
        if current := self._modules[module.__name__]:
            sys.modules[module.__name__] = import_module(current)

    def _load_with_old_names(self, loader: Any, module: ModuleType) -> None:
        assert module.__spec__ is not None
        module.__loader__ = module.__spec__.loader = loader
        loader.exec_module(module)
        name = module.__name__
        if name in self._parents:  # a former package needs a path, or its old submodules fail
            vars(module).setdefault("__path__", [])
        if name in self._names:
            vars(module)["__getattr__"] = partial(self._resolve, name)

    def _resolve(self, path: str, old: str) -> object:
        if old not in self._names[path]:
            raise AttributeError(f"module {path!r} has no attribute {old!r}")
        module, _, name = self._names[path][old].rpartition(":")
        return attrgetter(name)(import_module(module or path))


class _Loader:
    """A loader that runs a custom `exec_module`.

    Other calls, such as those that `python -m` makes, are forwarded.
    """

    def __init__(self, exec_module: Callable[[ModuleType], None], wrapped: object = None) -> None:
        self.exec_module = exec_module
        self._wrapped = wrapped

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._wrapped, name)
