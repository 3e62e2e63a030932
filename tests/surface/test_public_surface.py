"""Tests that commands, flags, JSON fields and Python names change only on purpose."""

from tests.surface.public_surface import current_surface, recorded_surface


def test_the_public_surface_is_as_recorded():
    current, recorded = current_surface(), recorded_surface()
    changes = {"removed": sorted(recorded - current), "added": sorted(current - recorded)}
    assert current == recorded, (
        f"{changes}; if this is deliberate, run `python -m tests.surface.public_surface`"
    )
