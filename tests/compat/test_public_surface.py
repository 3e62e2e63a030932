"""Tests that no released command, flag, JSON field or Python name is removed."""

import pytest

from tests.compat.public_surface import current_surface, recorded_surface


@pytest.fixture(scope="module")
def surface() -> set[str]:
    return current_surface()


def test_nothing_was_removed_from_the_public_surface(surface):
    assert sorted(recorded_surface() - surface) == []


def test_additions_to_the_public_surface_are_recorded(surface):
    unrecorded = sorted(surface - recorded_surface())
    assert unrecorded == [], "run `python -m tests.compat.public_surface` to record these"
