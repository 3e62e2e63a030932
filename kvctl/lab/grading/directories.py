"""The search for solutions in a directory that has a file or a folder for each student."""

from __future__ import annotations

import os
from pathlib import Path

from kvctl.lab.grading.grader import Submission

_DEPTH_MAX = 8
_SUFFIXES = (".lab", ".lab.txt")
"""Notepad and TextEdit append `.txt` to the name that the user types."""
_IGNORED_PREFIXES = (".", "__MACOSX")


def find_submissions(path: str, puzzle_path: str) -> list[Submission]:
    """Return the submission at `path`, or those below it, except for the puzzle's own file.

    A student's folder without a solution counts as an invalid submission, so that no student is
    missing from the grades. Symbolic links are reported in the same way, and never followed.
    """
    # Unlike `Path`, `os.path` keeps the slash in `link/`, which names the directory behind a link.
    if os.path.islink(path) or not os.path.isdir(path):  # noqa: PTH112, PTH114
        return [Submission(path)]
    return _search(Path(path), os.path.realpath(puzzle_path), depth=0)


def _search(directory: Path, puzzle_path: str, depth: int) -> list[Submission]:
    try:
        entries = sorted(os.scandir(directory), key=lambda entry: entry.name)
    except OSError as error:
        return [Submission(str(directory), problem=f"cannot read {directory}: {error.strerror}")]
    found, real_directory = [], directory.resolve()
    for entry in entries:
        name = entry.name
        if name.startswith(_IGNORED_PREFIXES) or str(real_directory / name) == puzzle_path:
            continue
        if entry.is_dir(follow_symlinks=False):
            if depth < _DEPTH_MAX:
                found += _search(directory / name, puzzle_path, depth + 1)
        elif name.lower().endswith(_SUFFIXES) or (depth == 0 and entry.is_symlink()):
            found.append(Submission(str(directory / name)))
    if not found and depth <= 1:
        return [Submission(str(directory), problem="the directory contains no .lab file")]
    return found
