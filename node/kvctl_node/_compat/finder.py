"""An import hook that keeps the module paths and names of earlier releases working.

An old module path resolves to the same module object as the new path, so `isinstance` checks and
monkeypatching behave the same through either one, and `python -m` accepts both. An old top-level
name resolves through a module `__getattr__` (PEP 562), which is added only to the modules that have
such names. Nothing is imported until it is used.

The hook also keeps pytest from rewriting kvctl's assertions. pytest does that for every module of a
plugin's distribution, so it would compile each one again instead of using the installed bytecode.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from operator import attrgetter
from types import CodeType, ModuleType
from typing import Any


def install_aliases(
    package: str,
    modules: Mapping[str, str],
    names: Mapping[str, Mapping[str, str]],
    packages: Mapping[str, str] | None = None,
) -> None:
    """Make the old module paths and top-level names of `package` importable.

    `modules` maps each old module path to the current one, or to "" for a package that contained
    only other modules.

    `names` maps a current module path to a table of its old names. The table gives the current name
    for each old one, written as `module:name` if the definition has moved to another module.

    `packages` maps the old path of each package that moved as a whole to its current path. An entry
    covers every module in the package, except those that `modules` lists.
    """
    # The hook goes first because pytest's own hook claims every module of a plugin's package.
    sys.meta_path.insert(0, _AliasFinder(package, modules, names, packages or {}))


def _replace_prefix(name: str, replacements: Mapping[str, str]) -> str:
    """Return a dotted name with its longest listed prefix replaced, or unchanged if it has none."""
    prefix = name
    while prefix and prefix not in replacements:
        prefix = prefix.rpartition(".")[0]
    return replacements[prefix] + name.removeprefix(prefix) if prefix else name


class _AliasFinder:
    """Finds the modules of one package, by their current paths and their old ones."""

    def __init__(
        self,
        package: str,
        modules: Mapping[str, str],
        names: Mapping[str, Mapping[str, str]],
        packages: Mapping[str, str],
    ) -> None:
        self._prefix = f"{package}."
        self._directories = tuple(sys.modules[package].__path__)
        self._modules = modules
        self._names = names
        self._packages = packages
        self._old_packages = {current: old for old, current in packages.items()}
        self._parents = {old.rpartition(".")[0] for old in (*modules, *packages)}

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not name.startswith(self._prefix):
            return None
        # `from old_package import old_module` looks for the module under the package's new name.
        old_name = _replace_prefix(name, self._old_packages)
        current = self._modules.get(old_name, _replace_prefix(name, self._packages))
        if not current:
            return ModuleSpec(name, _Loader(lambda module: None), is_package=True)  # type: ignore[arg-type]
        if current != name:
            return _alias_spec(name, current)
        if name in self._names or old_name in self._parents:
            if spec := self._find_without_pytest(name, path, target):
                load = partial(self._load_with_old_names, spec.loader, old_name)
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
        if name.rpartition(".")[2].startswith("test_"):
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

    def _load_with_old_names(self, loader: Any, old_name: str, module: ModuleType) -> None:
        assert module.__spec__ is not None
        module.__loader__ = module.__spec__.loader = loader
        loader.exec_module(module)
        name = module.__name__
        if old_name in self._parents:  # a former package needs a path, or its old submodules fail
            vars(module).setdefault("__path__", [])
        if name in self._names or any(old.startswith(f"{name}.") for old in self._packages):
            vars(module)["__getattr__"] = partial(self._resolve, name)

    def _resolve(self, path: str, old: str) -> object:
        if f"{path}.{old}" in self._packages:
            return import_module(f"{path}.{old}")
        if old not in self._names.get(path, ()):
            raise AttributeError(f"module {path!r} has no attribute {old!r}")
        module, _, name = self._names[path][old].rpartition(":")
        return attrgetter(name)(import_module(module or path))


def _alias_spec(old: str, current: str) -> ModuleSpec | None:
    """Return a spec that loads the module `current` under the name `old`, if that module exists."""
    target = find_spec(current)
    if target is None:
        return None
    spec = ModuleSpec(old, _AliasLoader(target), origin=target.origin)  # type: ignore[arg-type]
    spec.submodule_search_locations = target.submodule_search_locations
    return spec


class _AliasLoader:
    """A loader that substitutes the current module for its old path."""

    def __init__(self, target: ModuleSpec) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._target.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the current module's code, for `python -m` to run."""
        loader: Any = self._target.loader
        code: CodeType | None = loader.get_code(self._target.name)
        return code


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
