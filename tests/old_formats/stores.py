"""Stores that released versions wrote (`make_store`), unpacked for a test."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path


def unpack(data_format: int, folder: Path) -> Path:
    """The home of the store with this data format; all its nodes were killed under a partition."""
    with tarfile.open(Path(__file__).with_name(f"format-{data_format}.tar.xz")) as archive:
        archive.extractall(folder, filter="data")
    return folder / "home"


def expected(home: Path) -> dict[str, list[str]]:
    """What was acknowledged: the values of each key, none of a deleted one."""
    known: dict[str, list[str]] = json.loads((home / "expected.json").read_text())
    return known
