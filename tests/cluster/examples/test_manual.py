"""Tests that the manual's examples work on real nodes.

Each page gets a new cluster. `test_manual_from_nothing.py` covers the pages that create their own.
"""

from pathlib import Path

import pytest

from tests.cluster.examples.__main__ import PAGES, README
from tests.cluster.examples.shown_commands import (
    check_page,
    has_examples,
    has_own_cluster,
    shown_commands,
)

TEXTS = {name: path.read_text(encoding="utf-8") for name, path in PAGES.items() if name != README}
PAGES_THAT_NEED_A_CLUSTER = [
    name for name, text in TEXTS.items() if has_examples(text) and not has_own_cluster(text)
]


@pytest.mark.sample("keys", ci=["monitoring", "protocol"])
@pytest.mark.parametrize("name", PAGES_THAT_NEED_A_CLUSTER)
def test_page_examples_run_and_print_the_documented_output(
    name: str, tmp_path: Path, pytestconfig: pytest.Config
) -> None:
    check_page(name, TEXTS[name], tmp_path, full_size=pytestconfig.option.long)


def test_examples_are_found_in_indented_and_fenced_blocks() -> None:
    page = (
        "    $ kvctl ls\n    none\n\n    yet\n\ntext\n```console\n$ a\nb\n$ c\n```\n"
        "```sh\npip install . && kvctl up\n```\nsays\n```text\n5 nodes\n```\n"
    )
    assert [(example.command, example.output) for example in shown_commands(page)] == [
        ("kvctl ls", "none\n\nyet"),
        ("a", "b"),
        ("c", ""),
        ("kvctl up", "5 nodes"),
    ]


def test_a_shell_command_can_span_several_lines() -> None:
    page = "```sh\npip install . &&\n  kvctl up &&\n  kvctl get k\nls\n```\n```text\nv\n```\n"
    assert [(example.command, example.output) for example in shown_commands(page)] == [
        ("kvctl up && kvctl get k", "v")
    ]
