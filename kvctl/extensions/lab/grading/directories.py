"""The search for solutions in a directory that has a file or a folder for each student."""

import os
from dataclasses import dataclass, field
from pathlib import Path

from kvctl.extensions.lab.grading.grader import Submission

_DEPTH_MAX = 8
_SUFFIXES = (".lab", ".lab.txt")
"""Notepad and TextEdit append `.txt` to the name that the user types."""
_IGNORED_PREFIXES = (".", "__MACOSX")


def find_submissions(path: str, puzzle_path: str, skipped: list[Path]) -> list[Submission]:
    """Return the submission at `path`, or those below it, except for the puzzle's own file.

    A student's folder without a solution counts as an invalid submission, so that no student is
    missing from the grades. Symbolic links are reported in the same way, and never followed.
    Other files and folders that might belong to a student are appended to `skipped`.
    """
    # Unlike `Path`, `os.path` keeps the slash in `link/`, which names the directory behind a link.
    if os.path.islink(path) or not os.path.isdir(path):  # noqa: PTH112, PTH114
        return [Submission(path)]
    root = _read(Path(path), os.path.realpath(puzzle_path), depth=0)
    found = _collect(root, skipped, lists_students=True)
    return sorted(found, key=lambda submission: Path(submission.path))


@dataclass
class _Folder:
    path: Path
    solutions: list[Submission] = field(default_factory=list)
    folders: list[_Folder] = field(default_factory=list)
    other_files: list[Path] = field(default_factory=list)

    @property
    def has_solutions(self) -> bool:
        return bool(self.solutions) or any(folder.has_solutions for folder in self.folders)


def _read(directory: Path, puzzle_path: str, depth: int) -> _Folder:
    try:
        entries = sorted(os.scandir(directory), key=lambda entry: entry.name)
    except OSError as error:
        problem = f"cannot read {directory}: {error.strerror}"
        return _Folder(directory, [Submission(str(directory), problem=problem)])
    folder, real_directory = _Folder(directory), directory.resolve()
    for entry in entries:
        name = entry.name
        if name.startswith(_IGNORED_PREFIXES) or str(real_directory / name) == puzzle_path:
            continue
        if entry.is_dir(follow_symlinks=False):
            if depth < _DEPTH_MAX:
                folder.folders.append(_read(directory / name, puzzle_path, depth + 1))
        elif name.lower().endswith(_SUFFIXES):
            folder.solutions.append(Submission(str(directory / name)))
        else:
            folder.other_files.append(directory / name)
    return folder


def _collect(folder: _Folder, skipped: list[Path], *, lists_students: bool) -> list[Submission]:
    """Return the submissions in a folder, which is either one student's or a list of students."""
    found = list(folder.solutions)
    if lists_students:
        found += [Submission(str(path)) for path in folder.other_files if path.is_symlink()]
    if lists_students or len(folder.solutions) > 1:
        skipped += [path for path in folder.other_files if found and not path.is_symlink()]
    for child in folder.folders:
        if lists_students or child.has_solutions:
            is_list = lists_students and _is_group(child, folder)
            found += _collect(child, skipped, lists_students=is_list)
        elif len(folder.solutions) != 1:
            skipped.append(child.path)
    return found or [Submission(str(folder.path), problem="the directory contains no .lab file")]


def _is_group(folder: _Folder, parent: _Folder) -> bool:
    """Return whether a folder wraps the whole download, or holds several students' folders."""
    if sum(child.has_solutions for child in folder.folders) > 1:
        return True
    others = [other for other in parent.folders if other is not folder]
    if parent.solutions or any(other.has_solutions for other in others):
        return False
    return not others or (folder.has_solutions and not folder.solutions)
