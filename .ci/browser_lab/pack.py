"""Write the browser lab's two archives. This script runs on Pyodide, so that the bytecode matches.

`python_stdlib.zip` replaces Pyodide's own. `packages.zst` has kvctl and its dependencies, as a
marshaled mapping from paths to contents, which is smaller than a ZIP file and faster to unpack.

The modules that the lab loads at startup are stored as bytecode, because compiling them would take
most of the startup time. The others stay as source, which is smaller.
"""

import marshal
import re
import sys
from collections.abc import Mapping
from compression import zstd
from importlib import import_module
from importlib.util import MAGIC_NUMBER
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

BUILD = Path("/build")
PACKAGES = BUILD / "packages"
UNUSED = re.compile(
    r"""
    pygments/lexers/(?!__init__|_mapping|python|special)  # Only tracebacks are highlighted.
    | textual/(demo|tree-sitter)/
    | kvctl/(demos|gateway)/
    | kvctl/extensions/(cassandra|check_runner|gateways|pytest_plugin|simulate|targets)/
    | kvctl/extensions/lab/(browser/static|demos)/
    | kvctl/manual/(guides/|reference/(?!dashboard))
    | (bin|_pyrepl|dbm|multiprocessing|pydoc_data|unittest|wsgiref|xml|xmlrpc)/
    | (_pydatetime|_pydecimal|_pyio|doctest|imaplib|mailbox|pdb|pickletools|pydoc)\.py
    | encodings/(cp(?!437)|mac_|iso)
    | .*\.dist-info/(?!.*(LICENSE|COPYING))
    | .*(\.pyi$|__pycache__)
    """,
    re.VERBOSE,
)


async def startup_modules() -> set[str]:
    """Start the lab without a terminal, and return the names of all loaded modules."""
    sys.dont_write_bytecode = True
    sys.path.insert(0, str(PACKAGES))
    session = import_module("kvctl.extensions.lab.browser.session")
    app = session.Activity(session.Source("puzzle", "1"), {}, Path("/tmp")).create_app()
    async with app.run_test() as pilot:
        await pilot.press("p")
    return set(sys.modules)


def prepare(files: Mapping[str, bytes], loaded: set[str]) -> dict[str, bytes]:
    """Compile the modules in `loaded`, and omit unused files."""
    prepared = {}
    for path, content in sorted(files.items()):
        module = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        if path.endswith(".py") and module in loaded:
            optimize = 0 if path.startswith("kvctl") else 2  # kvctl's docstrings are help text.
            code = compile(content, path, "exec", dont_inherit=True, optimize=optimize)
            prepared[f"{path}c"] = MAGIC_NUMBER + bytes(12) + marshal.dumps(code)
        elif not UNUSED.match(path):
            prepared[path] = content
    return prepared


async def main() -> None:
    loaded = await startup_modules()
    with ZipFile(BUILD / "node_modules/pyodide/python_stdlib.zip") as original:
        stdlib = {name: original.read(name) for name in original.namelist()}
    with ZipFile(BUILD / "python_stdlib.zip", "w", ZIP_DEFLATED) as archive:
        for name, content in prepare(stdlib, loaded).items():
            archive.writestr(name, content)
    paths = filter(Path.is_file, PACKAGES.rglob("*"))
    packages = {str(path.relative_to(PACKAGES)): path.read_bytes() for path in paths}
    packed = zstd.compress(marshal.dumps(prepare(packages, loaded)), level=16)
    (BUILD / "packages.zst").write_bytes(packed)
