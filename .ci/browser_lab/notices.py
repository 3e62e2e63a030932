"""Collect the licenses of everything that the browser lab and the site's search bundle.

Pyodide's npm package and Pagefind's wheel have no license files, so `licenses/` holds theirs and
those of the software that is compiled into them. SQLite and liblzma require no notice. When you
upgrade Pyodide, compare that directory with the libraries in its `Makefile.envs`.
"""

from importlib.metadata import distributions
from pathlib import Path

HERE = Path(__file__).parent
_RULE = "#" * 80


def license_notices(scratch: Path) -> str:
    """Return the licenses for the packages in `scratch`. Exit if a package has no license file."""
    files = {"kvctl": [HERE.parents[1] / "LICENSE"]}
    files |= {path.stem: [path] for path in sorted(HERE.glob("licenses/*.txt"))}
    for package in sorted(scratch.glob("node_modules/@xterm/*")):
        files[f"@xterm/{package.name}"] = sorted(package.glob("LICENSE*"))
    wheels = distributions(path=[str(scratch / "packages")])
    for wheel in sorted(wheels, key=lambda wheel: wheel.name):
        files[f"{wheel.name} {wheel.version}"] = [
            Path(file.locate())
            for file in wheel.files or ()
            if file.name.startswith(("LICENSE", "COPYING", "NOTICE"))
        ]
    parts = ["The kvctl lab and site include:", "\n".join(f"* {name}" for name in files)]
    for name, paths in files.items():
        if not paths:
            raise SystemExit(f"cannot bundle {name}: it has no license file")
        parts += [f"{_RULE}\n{name}\n{_RULE}", *(path.read_text("utf-8") for path in paths)]
    return "\n\n".join(parts)
