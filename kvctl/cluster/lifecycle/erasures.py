"""The record of the latest operation that erased keys without deleting them one by one.

Such keys get no event, so `kvctl watch` fails when the record changes. It survives a reset.
"""

import msgspec

from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config.parsing import DECODE_ERRORS


class Erasure(msgspec.Struct, frozen=True):
    """An operation that erased keys."""

    number: int = 0
    """The number of erasures in the cluster's life so far."""
    cause: str = "the cluster's data was erased"


def last_erasure(directory: ClusterDirectory) -> Erasure:
    """Return the latest erasure, whose number is 0 if none is on record. Raises `HomeError`."""
    path = directory.erasure_path
    try:
        return msgspec.json.decode(path.read_bytes(), type=Erasure)
    except (FileNotFoundError, *DECODE_ERRORS):
        return Erasure()
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def record_erasure(directory: ClusterDirectory, cause: str) -> None:
    """Record an erasure, once its nodes have stopped serving. Raises `HomeError`."""
    erasure = Erasure(last_erasure(directory).number + 1, cause)
    write_private_file(directory.erasure_path, msgspec.json.encode(erasure))
