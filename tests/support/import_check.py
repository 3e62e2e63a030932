"""Import every module of kvctl and the node, so that a broken import fails before it is committed.

Usage: `python -m tests.support.import_check`

Commands and pages are loaded on demand, so most of them are not imported by `kvctl --help`. A
module that needs a missing optional library is skipped.
"""

import importlib
import sys
import traceback
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = (ROOT / "kvctl", ROOT / "node" / "kvctl_node")


def module_names(package):
    """Yield the names of a package's modules, except for entry points and data directories."""
    for path in sorted(package.rglob("*.py")):
        if path.stem != "__main__" and (path.parent / "__init__.py").exists():
            name = ".".join(path.relative_to(package.parent).with_suffix("").parts)
            yield name.removesuffix(".__init__")


def find_broken(packages):
    """Return the traceback of each module that cannot be imported, by name."""
    own_names = {package.name for package in packages}
    broken = {}
    for package in packages:
        for name in module_names(package):
            try:
                importlib.import_module(name)
            except ImportError as error:
                is_missing = isinstance(error, ModuleNotFoundError)
                if not is_missing or (error.name or name).partition(".")[0] in own_names:
                    broken[name] = traceback.format_exc()
    return broken


if __name__ == "__main__":
    sys.path[:0] = [str(package.parent) for package in PACKAGES]
    failures = find_broken(PACKAGES)
    if failures:  # One broken import usually breaks many modules.
        module, details = next(iter(failures.items()))
        print(f"{details}\ncannot import {module}, of {len(failures)} in all", file=sys.stderr)
    sys.exit(bool(failures))
