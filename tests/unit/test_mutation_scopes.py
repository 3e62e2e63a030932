"""Tests that no module escapes mutation testing by accident."""

import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def scopes(monkeypatch):
    """The names in `tests/mutation/scopes.py`, whose paths are relative to the repository."""
    monkeypatch.chdir(ROOT)
    return SimpleNamespace(**runpy.run_path("tests/mutation/scopes.py"))


def listed_paths(scopes):
    mutated = [path for scope in scopes.SCOPES.values() for path in scope.code]
    return [*mutated, *(Path(name) for names in scopes.EXCLUDED.values() for name in names)]


def test_every_module_is_in_a_scope_or_is_excluded_with_a_reason(scopes):
    source = scopes.modules([Path("kvctl"), Path("node/kvctl_node")])
    missing = sorted(map(str, set(source) - set(scopes.modules(listed_paths(scopes)))))
    assert source and not missing, (
        f"{', '.join(missing)}: in no mutation scope. In tests/mutation/scopes.py, add the module "
        "or its package to the code of a scope, along with its tests. If mutating it would show "
        "nothing, add it to EXCLUDED under the reason."
    )


def test_the_scopes_name_only_existing_files(scopes):
    tests = [Path(test.split("::")[0]) for scope in scopes.SCOPES.values() for test in scope.tests]
    stale = [str(path) for path in (*listed_paths(scopes), *tests) if not path.exists()]
    assert not stale, f"{', '.join(stale)}: not found. Update tests/mutation/scopes.py."
