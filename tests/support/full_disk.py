"""The device on which every write fails as on a full disk. macOS and some containers lack it."""

from pathlib import Path

import pytest

FULL_DEVICE = Path("/dev/full")
needs_full_device = pytest.mark.skipif(not FULL_DEVICE.is_char_device(), reason="needs /dev/full")
