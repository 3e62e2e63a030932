"""Lazy imports (PEP 810) for the commands that exit within seconds. Python 3.14 ignores them.

Such a command uses few of the names that its modules import. After `defer_imports`, each of kvctl's
own modules gets a `__lazy_modules__` that covers all of its imports. Other libraries and child
processes are unaffected.

Everything else imports eagerly, because users upgrade kvctl in place, and a late import would mix
two releases in one process. A command that turns out to run for long calls `finish_imports`.
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

_PACKAGES = ("kvctl.", "kvctl_node.")
_EAGER_PACKAGES = ("kvctl.client",)
"""The client must not import while it runs, because it may have used up the file descriptors."""

_deferring: list[ModuleType] = []


class _EveryModule:
    def __contains__(self, name: str) -> bool:
        return True


class _DeferringLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__lazy_modules__"] = _EveryModule()
        _deferring.append(module)
        super().exec_module(module)


class _DeferringFinder:
    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not name.startswith(_PACKAGES) or name.startswith(_EAGER_PACKAGES):
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _DeferringLoader(spec.loader.name, spec.loader.path)
        return spec


def defer_imports() -> None:
    """Make the imports lazy in each of kvctl's modules that this process loads from now on."""
    sys.meta_path.insert(0, _DeferringFinder)


def finish_imports() -> None:
    """Perform every deferred import now, and defer no more."""
    if _DeferringFinder in sys.meta_path:
        sys.meta_path.remove(_DeferringFinder)
    while _deferring:
        module = _deferring.pop()
        for name in list(vars(module)):
            getattr(module, name)
