"""Tests that mutation testing cannot follow a wrong path or process ID out of its scratch space."""

import multiprocessing
import os
import shutil
import signal
import sqlite3
import subprocess
import sys

import pytest

from tests.mutation.confinement import Refused, confine
from tests.mutation.forking import run_forked

CHANGES = {
    "write": lambda folder: (folder / "file").write_text("changed"),
    "create": lambda folder: (folder / "new").touch(),
    "mkdir": lambda folder: (folder / "new").mkdir(),
    "unlink": lambda folder: (folder / "file").unlink(),
    "rename": lambda folder: (folder / "file").rename(folder / "new"),
    "truncate": lambda folder: os.truncate(folder / "file", 0),
    "rmtree": lambda folder: shutil.rmtree(folder.resolve()),
    "sqlite": lambda folder: sqlite3.connect(f"file:{folder}/new", uri=True).close(),
}


def is_refused(root, action):
    """Run `action` in a confined child process, because the guard cannot be removed."""

    def attempt():
        confine(root)
        try:
            action()
        except Refused:
            yield True
        else:
            yield False

    results = []
    assert run_forked(attempt, results.append) == 0
    return results[0]


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_only_files_under_the_root_can_be_changed(tmp_path, change):
    root, outside = tmp_path / "root", tmp_path / "outside"
    for folder in (root / "inside", outside):
        folder.mkdir(parents=True)
        (folder / "file").write_text("original")
    (root / "link").symlink_to(outside)
    assert is_refused(root, lambda: change(outside))
    assert is_refused(root, lambda: change(root / "link"))
    assert {file.name: file.read_text() for file in outside.iterdir()} == {"file": "original"}
    assert not is_refused(root, lambda: change(root / "inside"))


def test_no_process_can_be_started_or_signaled(tmp_path):
    this_test = os.getpid()
    assert is_refused(tmp_path, lambda: subprocess.run([sys.executable, "-c", ""], check=True))
    assert is_refused(tmp_path, lambda: multiprocessing.get_context("spawn").Process().start())
    assert is_refused(tmp_path, lambda: os.kill(this_test, signal.SIGCONT))
