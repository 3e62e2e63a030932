"""A guess at the test files that exercise some modules, which decides only what is traced first."""

import re
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.mutation.functions import module_name

RECENT_COMMITS = 500
COMMIT_FILES_MAX = 20
"""A larger commit says little about which of its files belong together."""


def _recent_commits() -> Iterator[set[Path]]:
    """Yield the files of the uncommitted change, and those of each small recent commit."""
    for command in (
        ["ls-files", "--modified", "--others", "--exclude-standard"],
        ["log", f"-{RECENT_COMMITS}", "--name-only", "--no-renames", "--format=%x00"],
    ):
        for commit in subprocess.check_output(["git", *command], text=True).split("\0"):
            files = set(map(Path, commit.split()))
            if command[0] == "ls-files" or len(files) <= COMMIT_FILES_MAX:
                yield files


def relatedness(modules: set[Path], test_files: Iterable[Path]) -> Counter[Path]:
    """Count the signs that each test file exercises one of the modules.

    The signs are that it imports the module, is named after it, or was changed along with it.
    """
    changed_along = {file for files in _recent_commits() if files & modules for file in files}
    names = set(map(module_name, modules))
    signs: Counter[Path] = Counter()
    for file in test_files:
        imported = re.findall(r"from (\S+) import (\w*)", file.read_text(encoding="utf-8"))
        signs[file] = (
            any(package in names or f"{package}.{name}" in names for package, name in imported)
            + any(file.stem.endswith(f"_{module.stem}") for module in modules)
            + (file in changed_along)
        )
    return signs
