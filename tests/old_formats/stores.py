"""Access to the stores that `make_store` created with released versions."""

import json
import tarfile
from pathlib import Path

RELEASE_FORMATS = {
    "0.1.0": 4,
    "0.2.0": 5,
    "0.3.0": 6,
    "0.4.0": 7,
    "0.5.0": 8,
    "0.6.0": 8,
    "0.7.0": 8,
    "0.8.0": 8,
    "0.20.0": 8,
    "0.21.0": 8,
    "0.22.0": 8,
    "0.23.0": 8,
}


def unpack(data_format: int, folder: Path) -> Path:
    """Extract the store of the first release that wrote `data_format`."""
    releases = [release for release, written in RELEASE_FORMATS.items() if written == data_format]
    return unpack_release(releases[0], folder)


def unpack_release(release: str, folder: Path) -> Path:
    """Extract the store that `release` wrote, and return its home directory.

    All nodes of the store were killed during a network partition.
    """
    with tarfile.open(Path(__file__).with_name(f"{release}.tar.xz")) as archive:
        archive.extractall(folder)
    return folder / "home"


def expected_values(home: Path) -> dict[str, list[str]]:
    """Return the acknowledged plain values by key (empty for a deleted key)."""
    values: dict[str, list[str]] = json.loads((home / "expected.json").read_text())
    return values
