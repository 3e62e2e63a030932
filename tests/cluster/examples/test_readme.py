"""Tests that the README's examples work on real nodes."""

from pathlib import Path

import pytest

from tests.cluster.examples.__main__ import PAGES, README
from tests.cluster.examples.shown_commands import check_page


@pytest.mark.long
def test_readme_examples_run_and_print_the_documented_output(
    tmp_path: Path, pytestconfig: pytest.Config
) -> None:
    readme = PAGES[README].read_text(encoding="utf-8")
    check_page(README, readme, tmp_path, full_size=pytestconfig.option.long)
