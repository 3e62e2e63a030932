"""The guard that keeps a test with a cluster fixture away from the everyday home.

While such a test runs, a call that does not pass `home` cannot reach a cluster in an *everyday
home*: one that pytest had outside of any fixture, or that it would have with fewer environment
variables. The test's own clusters are exempt. A URL that `KVCTL_CLUSTER` held outside of the
fixtures is guarded in the same way.

A test can clear its environment, so the guard is kept in three places:

* In memory, for the test's process.
* In an environment variable, for child processes.
* In a file that is named after the test's process, for a descendant that has lost that variable, or
  that is older than the test. One that was given a new environment with a `KVCTL_HOME` has been
  sent there on purpose.

A client may be older than the test, so it checks the guard before each request, both in the test's
process and in the workers of a pool.
"""

import os
import sys
from pathlib import Path
from typing import NamedTuple, Self

import msgspec

from kvctl_node.errors import InvalidRequestError

GUARD_VARIABLE = "KVCTL_TEST_GUARD"
_PYTEST_VARIABLE = "PYTEST_VERSION"
"""A variable that pytest sets for the whole session, so that only a new environment lacks it."""


class Location(NamedTuple):
    """Where a cluster is."""

    place: str
    """The real path of its home, or a URL."""
    name: str

    @classmethod
    def in_home(cls, home: Path, name: str) -> Self:
        return cls(os.path.realpath(home), name)


class Guard(msgspec.Struct, frozen=True):
    """The places that the running test must not reach by default, and its own clusters."""

    homes: frozenset[str]
    urls: frozenset[str] = frozenset()
    """The digests of the URLs, which may contain passwords."""
    own: frozenset[Location] = frozenset()

    def forbids(self, location: Location) -> bool:
        if self.urls and url_digest(location.place) in self.urls:
            return True
        return location.place in self.homes and location not in self.own


def url_digest(url: str) -> str:
    """Return the form in which a guard stores a URL."""
    from hashlib import sha256  # noqa: PLC0415 - keeps `kvctl get` fast

    return sha256(os.fsencode(url)).hexdigest()


active: Guard | None = None
"""The guard of the test that this process is running. The pytest plugin sets it."""


def guard_directory() -> Path:
    """Return the directory of the guards' files, which must not depend on the environment."""
    return Path(f"/tmp/kvctl-tests-{os.geteuid()}")


def _has_guard_files() -> bool:
    try:
        return any(guard_directory().iterdir())
    except OSError:  # No test has created the directory.
        return False


def current_guard() -> Guard | None:
    """Return the guard of the test that runs in this process or has started it, if any."""
    if active is not None:
        return active
    text = os.environ.get(GUARD_VARIABLE)
    is_on_purpose = os.environ.get("KVCTL_HOME") and _PYTEST_VARIABLE not in os.environ
    if not text and not is_on_purpose and _has_guard_files():
        from kvctl.paths.guard_files import read_ancestor_guard  # noqa: PLC0415 - keeps `kvctl get` fast

        text = read_ancestor_guard(guard_directory())
    try:
        return msgspec.json.decode(text, type=Guard) if text else None
    except msgspec.DecodeError as error:
        raise InvalidRequestError(
            f"invalid {GUARD_VARIABLE}: {error}", hint="unset it; only the pytest plugin sets it"
        ) from error


def reject_guarded(location: Location) -> None:
    """Raise `InvalidRequestError` if a test forbids a cluster that the environment selects."""
    guard = current_guard()
    if guard is None or not guard.forbids(location):
        return
    subject = "the everyday cluster"
    if location.place in guard.homes:
        subject = f"the everyday home {location.place}"
    hint = (
        "keep the KVCTL_HOME and KVCTL_CLUSTER that the fixture sets, and start child processes "
        "and pools after it"
        if guard.own
        else "request the cluster fixture before this one, and connect only after it has returned"
    )
    raise InvalidRequestError(
        f"a test with a cluster fixture cannot use {subject} by default",
        hint=f"{hint}; to use another cluster on purpose, pass its name and `home`",
    )


def reject_guarded_home(home: Path) -> None:
    """Like `reject_guarded`, for a call that applies to all clusters of the default home."""
    location = Location.in_home(home, "")
    guard = current_guard()
    if guard is not None and all(own.place != location.place for own in guard.own):
        reject_guarded(location)


def _is_worker_of_pytest() -> bool:
    """Return whether this is a worker of `multiprocessing` that descends from pytest."""
    workers = sys.modules.get("multiprocessing.process")
    return bool(workers and workers.parent_process() and _PYTEST_VARIABLE in os.environ)


class GuardedClient:
    """The base of every client, which calls `_check_cluster` before it starts a request."""

    cluster: str
    _default_location: Location | None = None
    """The client's cluster if the environment chose its home, and None if the caller did."""

    def _check_cluster(self) -> None:
        if self._default_location is None:
            return
        guard = current_guard() if _is_worker_of_pytest() else active
        if guard is not None and guard.forbids(self._default_location):
            raise InvalidRequestError(
                "this client was created before the test's cluster fixture, for example at import "
                f"time, so it would use cluster {self.cluster!r} instead of the test's cluster",
                hint="call `kvctl.connect()` in the test or in a fixture, and give that client to "
                "the application; to use this cluster on purpose, pass its name and `home`",
            )
