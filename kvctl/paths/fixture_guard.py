"""The guard that keeps a test with a cluster fixture away from the everyday cluster.

A *selection* is a pair of values of `KVCTL_HOME` and `KVCTL_CLUSTER`. While such a test runs, the
pytest plugin lists the selections that its process had outside of any fixture. The list is an
environment variable, so it also applies to child processes. A call that names no cluster can then
neither use one of those selections, nor a client that was created with one.

A cluster that the call names, or that a fixture selects, is never affected.
"""

import os
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError

GUARD_VARIABLE = "KVCTL_GUARDED_SELECTIONS"


def selection_in(variables: Mapping[str, str | None]) -> str:
    """Return the selection that an environment makes, as one line."""
    return repr((variables.get("KVCTL_HOME") or "", variables.get("KVCTL_CLUSTER") or ""))


def encode_guard(selections: Iterable[str]) -> str:
    """Return the value of `GUARD_VARIABLE` that guards these selections."""
    return "\n".join(sorted(selections))


def _is_guarded(selection: str) -> bool:
    return selection in os.environ.get(GUARD_VARIABLE, "").split("\n")


def reject_guarded_selection() -> None:
    """Raise `InvalidRequestError` if a test forbids the cluster that the environment selects."""
    if _is_guarded(selection_in(os.environ)):
        raise InvalidRequestError(
            "no cluster specified, and the cluster fixture of the running test has not selected "
            "one yet",
            hint="request the cluster fixture before this one, and connect only after it has "
            "returned; to use another cluster on purpose, specify its name",
        )


class UnnamedCluster(NamedTuple):
    """The cluster that the environment selected for a client."""

    selection: str
    home: str
    name: str

    def reject_during_test(self) -> None:
        """Raise `InvalidRequestError` if a test is running that has a different cluster."""
        if not _is_guarded(self.selection):
            return
        current = selection_in(os.environ)
        own = selection_in({"KVCTL_HOME": self.home, "KVCTL_CLUSTER": self.name})
        if current != own or _is_guarded(current):
            raise InvalidRequestError(
                "this client was created before the test's cluster fixture, for example at import "
                f"time, so it would use cluster {self.name!r} instead of the test's cluster",
                hint="call `kvctl.connect()` in the test or in a fixture, and give that client to "
                "the application; to use this cluster on purpose, pass its name and `home`",
            )


class GuardedClient:
    """The base of every client, which calls `_check_cluster` before it starts a request."""

    _unnamed: UnnamedCluster | None = None

    def _check_cluster(self) -> None:
        if self._unnamed is not None and GUARD_VARIABLE in os.environ:
            self._unnamed.reject_during_test()
