"""The result of killing, stopping or pausing nodes.

Used in a `with` block, the result undoes the fault on exit.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Self

from kvctl.errors import ClusterNotFoundError


class AffectedNodes(tuple[str, ...]):
    """A tuple of the names of the nodes that `Cluster.kill`, `stop` or `pause` has affected.

    As a context manager, it starts or resumes them on exit, even after an exception. A node that
    was already down or paused is not included, and stays as it was.
    """

    _undo: Callable[[tuple[str, ...]], object]

    def __new__(cls, nodes: Iterable[str], undo: Callable[[tuple[str, ...]], object]) -> Self:
        instance = super().__new__(cls, nodes)
        instance._undo = undo
        return instance

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        with suppress(ClusterNotFoundError):  # The block deleted the cluster.
            self._undo(tuple(self))

    def __reduce__(self) -> tuple[Any, ...]:
        """Copy and pickle as a plain tuple, without the reference to the cluster."""
        return tuple, (tuple(self),)
