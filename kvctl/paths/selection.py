"""Finding the home directory and its clusters, and selecting the one that a command uses.

A command uses the cluster named on the command line, then `KVCTL_CLUSTER`, then the only existing
cluster, then `default`. It never guesses between several clusters.
"""

import os
from pathlib import Path

from kvctl.errors import ClusterNotFoundError, HomeError
from kvctl.paths.directory import HOME_HINT, ClusterDirectory
from kvctl.paths.fixture_guard import Location, current_guard, reject_guarded
from kvctl_node.advice import Advice
from kvctl_node.config import NAME_PATTERN, ClusterConfig
from kvctl_node.errors import ConfigError, InvalidRequestError

DEFAULT_CLUSTER = "default"
_TEMPORARY_MARKER = "temporary"


def home_directory() -> Path:
    """Return `$KVCTL_HOME` or the platform's user state directory, which may not exist yet.

    Raises `HomeError` if the location cannot be determined.
    """
    configured = os.environ.get("KVCTL_HOME")
    if configured:
        try:
            configured.encode()
        except UnicodeEncodeError as error:  # the path is stored in `cluster.json`
            raise HomeError(f"KVCTL_HOME is not valid UTF-8: {configured}") from error
        try:
            return Path(configured).expanduser().absolute()
        except RuntimeError as error:
            raise HomeError(
                f"cannot expand the home directory in KVCTL_HOME: {configured}",
                hint="set KVCTL_HOME to an absolute path",
            ) from error
    state = os.environ.get("XDG_STATE_HOME")
    if state and not Path(state).is_absolute():
        # A relative path would depend on the working directory.
        raise HomeError(f"XDG_STATE_HOME is not an absolute path: {state}", hint=HOME_HINT)
    from platformdirs import user_state_path  # noqa: PLC0415 - slow to import (5 ms)

    no_home = HomeError(
        "cannot store clusters: the current user has no home directory", hint=HOME_HINT
    )
    try:
        path = user_state_path("kvctl")
    except RuntimeError as error:
        raise no_home from error
    if not path.is_absolute():  # older platformdirs versions return this if there is no home
        raise no_home
    return path


def cluster_directory(name: str, home: Path | None = None) -> ClusterDirectory:
    """Return the directory for a cluster name.

    Raises `ConfigError` if the name is invalid, and `InvalidRequestError` if `home` is None and a
    running test forbids the default.
    """
    scheme, is_url, _ = name.partition("://")
    if is_url:  # The rest of a URL may contain a password.
        raise ConfigError(
            f"invalid cluster name {f'{scheme}://...'!r}",
            hint="use the name of a local cluster; most commands also accept "
            "cassandra://HOST/KEYSPACE",
        )
    if not NAME_PATTERN.match(name):
        raise ConfigError(
            f"invalid cluster name {name!r}",
            hint="use up to 32 lowercase letters, digits or dashes, starting with a letter",
            rejected=name,
        )
    if home is None:
        home = home_directory()
        reject_guarded(Location.in_home(home, name))
    return ClusterDirectory(home / "clusters" / name)


def cluster_directories(home: Path | None = None) -> list[ClusterDirectory]:
    """Return the directories under `clusters/`, including incomplete ones, sorted by name."""
    clusters = (home or home_directory()) / "clusters"
    try:
        entries = sorted(entry for entry in clusters.iterdir() if entry.is_dir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise HomeError(f"cannot read {clusters}: {error.strerror}", hint=HOME_HINT) from error
    return [ClusterDirectory(entry) for entry in entries if NAME_PATTERN.match(entry.name)]


def cluster_names(home: Path | None = None) -> list[str]:
    """Return the sorted names of the existing clusters."""
    return [directory.name for directory in cluster_directories(home) if directory.exists()]


def choose_cluster(requested: str | None = None, home: Path | None = None) -> str:
    """Return the name of the cluster that a command should use.

    Returns `default` if no cluster exists, so that `up` can create it. Raises
    `ClusterNotFoundError` if several exist and none is selected. Raises `ConfigError` for an empty
    name, so that `-c "$CLUSTER"` with an unset variable does not select the only cluster.
    """
    if requested == "":
        raise ConfigError(
            "the cluster name is empty",
            hint="specify a name, or omit -c to use KVCTL_CLUSTER or the only existing cluster",
        )
    named = requested or os.environ.get("KVCTL_CLUSTER")
    if named:
        return named
    names = cluster_names(home)
    if len(names) == 1:
        return names[0]
    if not names or DEFAULT_CLUSTER in names:
        return DEFAULT_CLUSTER
    raise ClusterNotFoundError(
        f"no cluster selected, and {len(names)} clusters exist: {', '.join(names)}",
        hint="select one with `-c NAME`, or set KVCTL_CLUSTER",
    )


def default_location(home: Path | None, name: str) -> Location | None:
    """Return the location of a new client's cluster, or None if the caller has passed its home."""
    return None if home else Location.in_home(home_directory(), name)


def guarded_location(home: Path | None, name: str) -> Location | None:
    """Return the `default_location` of a new `Cluster`, unless no test's guard should apply to it.

    A temporary cluster has no name. While a test has no cluster yet, a named one may be the value
    of the project's own cluster fixture.
    """
    guard = current_guard()
    if not name or (guard is not None and not guard.own):
        return None
    return default_location(home, name)


def mark_as_temporary(home: Path) -> None:
    """Record that `home` belongs to one demo or test, so that the user's shells do not use it."""
    (home / _TEMPORARY_MARKER).touch(0o600)


def is_temporary_home(home: Path | None = None) -> bool:
    """Return True if a home directory, by default the current one, belongs to a demo or a test."""
    return ((home or home_directory()) / _TEMPORARY_MARKER).exists()


def check_selection(cluster: object, home: object) -> Path | None:
    """Check the types of the arguments that select a cluster, and return `home` as a `Path`."""
    if not isinstance(cluster, str | None):
        raise InvalidRequestError(f"`cluster` must be a cluster name, not {cluster!r}")
    if not isinstance(home, str | os.PathLike | None):
        raise InvalidRequestError(f"`home` must be a path, not {home!r}")
    return Path(home) if home else None


def open_cluster(
    requested: str | None = None, home: Path | None = None, *, accept_copy: bool = False
) -> tuple[ClusterDirectory, ClusterConfig]:
    """Select a cluster, and return its directory and configuration.

    Raises the same errors as `choose_cluster`, `cluster_directory` and `ClusterDirectory.load`.
    With `accept_copy`, the caller must not connect to a copy's ports, which are the original's.
    """
    home = check_selection(requested, home)
    name = choose_cluster(requested, home)
    directory = cluster_directory(name, home)
    if not requested and not directory.exists() and not cluster_names(home):
        raise ClusterNotFoundError(
            "no cluster exists yet", hint=Advice("run {} to create one", ("up",))
        )
    return directory, directory.load_copy() if accept_copy else directory.load()
