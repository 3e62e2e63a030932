"""Tests for restoring the work that the browser lab keeps in local storage."""

from pathlib import Path

import pytest

from kvctl.extensions.lab.browser.activity import Activity, Source


def test_an_example_resumes_with_its_remaining_steps_until_started_over(tmp_path: Path) -> None:
    source = Source("script", "quorum")
    first = Activity(source, {}, tmp_path)
    untouched = first.run.text
    first.run.redo()
    storage = {first.key: first.work}
    assert Activity(source, storage, tmp_path).run.text == first.run.text != untouched
    assert Activity(source, storage, tmp_path, start_over=True).run.text == untouched


@pytest.mark.parametrize(
    ("work", "steps", "warning"),
    [
        ("{", [], "cannot read your saved work"),
        (
            '{"steps": ["put k a", "put k b --blind"], "redo_stack": [], "progress": {}}',
            ["put k a"],
            "restored only the steps before `put k b --blind`",
        ),
    ],
)
def test_corrupt_or_forbidden_work_is_reported(
    tmp_path: Path, work: str, steps: list[str], warning: str
) -> None:
    activity = Activity(Source("puzzle", "two-siblings"), {"two-siblings": work}, tmp_path)
    assert activity.run.lines == steps
    assert warning in activity.warning
