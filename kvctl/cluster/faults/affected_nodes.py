"""The result of killing, stopping or pausing nodes.

Used in a `with` block, the result undoes the fault on exit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Self

from kvctl.errors import ClusterNotFoundError


class AffectedNodes(tuple[str, ...]):
    """The names of the nodes that `Cluster.kill`, `stop` or `pause` affected, as a tuple.

    The fault is already in effect. As a context manager, the object starts or resumes these nodes
    on exit, even if the block raises an exception:

        with cluster.kill("n1"):
            client.put("k", b"v")

    A node that was already down or paused is not in the tuple, and stays as it was.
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
