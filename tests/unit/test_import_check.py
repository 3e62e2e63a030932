"""Tests of the import check that runs before each commit."""

from tests.support.import_check import find_broken


def test_a_broken_import_is_reported_but_a_missing_library_is_not(tmp_path, monkeypatch):
    package = tmp_path / "checked_package"
    package.mkdir()
    for name, source in {
        "__init__": "",
        "intact": "VALUE = 1",
        "moved_module": "import checked_package.gone",
        "moved_name": "from checked_package.intact import GONE",
        "optional": "import a_library_that_is_not_installed",
    }.items():
        (package / f"{name}.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    assert set(find_broken([package])) == {
        "checked_package.moved_module",
        "checked_package.moved_name",
    }
