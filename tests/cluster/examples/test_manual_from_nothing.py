"""Tests for the manual pages that create their own cluster, starting from an empty home."""

from pathlib import Path

import pytest

from tests.cluster.examples.shown_commands import check_page, has_own_cluster
from tests.cluster.examples.test_manual import TEXTS


@pytest.mark.ci
@pytest.mark.sample("data-centers")
@pytest.mark.parametrize("name", [name for name, text in TEXTS.items() if has_own_cluster(text)])
def test_page_examples_run_and_print_the_documented_output(name: str, tmp_path: Path) -> None:
    check_page(name, TEXTS[name], tmp_path)
