"""Build the browser lab from the packages pinned in `package-lock.json` and `requirements.lock`."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from browser_lab.notices import license_notices
from kvctl.extensions.lab.examples import EXAMPLES, example_summary
from kvctl.extensions.lab.puzzles.files import FILE_BYTES_MAX
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
SOURCE = ROOT / "kvctl/extensions/lab/browser"
REQUIREMENTS = ("msgspec", "snowballstemmer", "textual")
VENDORED = {
    # Some servers do not know the media type of `.mjs`, and browsers then refuse the module.
    "xterm.js": "@xterm/xterm/lib/xterm.mjs",
    "xterm.css": "@xterm/xterm/css/xterm.css",
    "addon-fit.js": "@xterm/addon-fit/lib/addon-fit.mjs",
    "pyodide.js": "pyodide/pyodide.mjs",
    "pyodide.asm.js": "pyodide/pyodide.asm.mjs",
    "pyodide.asm.wasm": "pyodide/pyodide.asm.wasm",
    "pyodide-lock.json": "pyodide/pyodide-lock.json",
    "pyodide-package.json": "pyodide/package.json",  # names its license and its source
}
FETCHED = (
    "packages.zst",
    "vendor/python_stdlib.zip",
    "vendor/pyodide.asm.wasm",
    "vendor/pyodide-lock.json",
)
"""The files that the progress bar counts."""


def build_lab(target: Path, scratch: Path) -> None:
    """Write the lab to the new directory `target`. Raise `CalledProcessError` if a tool fails."""
    shutil.copytree(HERE, scratch, ignore=shutil.ignore_patterns("node_modules"))
    npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
    subprocess.run(npm, cwd=scratch, check=True, stdout=subprocess.DEVNULL)
    _install_packages(scratch)
    subprocess.run(["node", "pack.mjs"], cwd=scratch, check=True)

    shutil.copytree(SOURCE / "static", target)
    (target / "vendor").mkdir()
    for name, path in VENDORED.items():
        shutil.copyfile(scratch / "node_modules" / path, target / "vendor" / name)
    shutil.copy(scratch / "python_stdlib.zip", target / "vendor")
    shutil.copy(scratch / "packages.zst", target)
    # The byte order mark gives browsers the encoding, which static servers often omit.
    (target / "licenses.txt").write_text(license_notices(scratch), encoding="utf-8-sig")
    manifest = {
        "downloadBytes": sum((target / name).stat().st_size for name in FETCHED),
        "fileBytesMax": FILE_BYTES_MAX,
        "puzzles": {puzzle.name: f"{puzzle.number}. {puzzle.title}" for puzzle in all_puzzles()},
        "examples": {name: example_summary(name) for name in EXAMPLES},
    }
    (target / "manifest.js").write_text(f"export default {json.dumps(manifest, indent=2)};\n")


def _install_packages(scratch: Path) -> None:
    """Put kvctl and the WebAssembly builds of its dependencies in `scratch/packages`."""
    packages = scratch / "packages"
    runtime = json.loads((scratch / "node_modules/pyodide/pyodide-lock.json").read_bytes())["info"]
    options = [
        *("--quiet", "--disable-pip-version-check", "--no-compile", "--only-binary=:all:"),
        f"--platform=pyemscripten_{runtime['abi_version']}_wasm32",
        f"--python-version={runtime['python']}",
        f"--constraint={ROOT / 'requirements.lock'}",
        f"--target={packages}",
    ]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, *REQUIREMENTS], check=True)
    for package in (ROOT / "kvctl", ROOT / "node/kvctl_node"):
        shutil.copytree(package, packages / package.name, ignore=shutil.ignore_patterns("*.pyc"))
    shutil.copy(SOURCE / "murmur3.py", packages / "mmh3.py")
