"""Tests that stray files stay out of the repository."""

import subprocess
from pathlib import Path

import pytest

from tests.mutation.forking import run_forked
from tests.mutation.scopes import SCOPES

ROOT = Path(__file__).parents[2]
TOP_LEVEL = {
    *("kvctl", "node", "sample_configs", "tests"),
    *("LICENSE", "README.md", "pyproject.toml", "requirements.lock"),
}


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="not a Git checkout")
def test_no_unexpected_top_level_file_is_tracked():
    paths = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    names = {path.partition("/")[0] for path in paths if path and not path.startswith(".")}
    assert names == TOP_LEVEL


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_mutant_leaves_no_file_in_the_working_or_home_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))

    def write_files():
        for path in (Path("records.jsonl.gz"), Path.home() / "config"):
            path.touch()
            yield path.resolve()

    written = []
    assert run_forked(write_files, written.append) == 0
    assert [path.exists() for path in written] == [False, False]


def test_the_mutation_scopes_name_files_that_exist() -> None:
    assert [path for code in SCOPES.values() for path in code if not (ROOT / path).exists()] == []
