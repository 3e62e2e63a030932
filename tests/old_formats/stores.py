"""Access to the stores that `make_store` created with released versions."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path


def unpack(data_format: int, folder: Path) -> Path:
    """Extract the store for `data_format` and return its home directory.

    All nodes of the store were killed during a network partition.
    """
    with tarfile.open(Path(__file__).with_name(f"format-{data_format}.tar.xz")) as archive:
        archive.extractall(folder, filter="data")
    return folder / "home"


def expected_values(home: Path) -> dict[str, list[str]]:
    """Return the acknowledged values by key (empty for a deleted key)."""
    values: dict[str, list[str]] = json.loads((home / "expected.json").read_text())
    return values
