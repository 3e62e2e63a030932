"""Tests that each bug report from another project has a description, a kind and a test."""

import ast
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import msgspec
import pytest

ROOT = Path(__file__).resolve().parents[2]
SOURCE = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]*/[A-Za-z0-9._-]+#[1-9][0-9]*\Z")


class Report(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A bug report from another project, and the test that covers the same kind of bug."""

    source: str
    kind: str
    summary: str
    test: str


class Reports(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of `bugs_in_other_projects.toml`."""

    kinds: Mapping[str, str]
    report: tuple[Report, ...]


REPORTS = msgspec.toml.decode(
    Path(__file__).with_name("bugs_in_other_projects.toml").read_bytes(), type=Reports
)


@cache
def collected_tests(file: str) -> frozenset[str]:
    """Return the names of the test functions that pytest collects from `file`."""
    path = ROOT / file
    is_test_file = file.startswith("tests/") and path.name.startswith("test_")
    assert is_test_file, f"pytest does not look into {file}"
    return frozenset(
        node.name
        for node in ast.parse(path.read_text()).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.name.startswith("test_")
    )


@pytest.mark.parametrize("report", REPORTS.report, ids=lambda report: report.source)
def test_every_report_has_a_description_and_a_test(report: Report) -> None:
    assert SOURCE.match(report.source), "owner/project#number"
    assert report.kind in REPORTS.kinds
    assert report.summary
    file, separator, name = report.test.partition("::")
    assert separator
    assert name in collected_tests(file)


def test_every_kind_has_a_report_and_entries_are_unique() -> None:
    assert {report.kind for report in REPORTS.report} == set(REPORTS.kinds)
    entries = [(report.source, report.test) for report in REPORTS.report]
    assert len(set(entries)) == len(entries)
