"""Where clusters live on disk, and which one a command means.

This is all that a client command needs to find its cluster, so it must load quickly: the standard
library, the configuration and its errors; no process, registry or socket code.

Which cluster: the one named on the command line, else `KVCTL_CLUSTER`, else the only one there is,
else `default`. Never a guess between several.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import NamedTuple

import msgspec

from kvctl.errors import ClusterNotFoundError, CopiedClusterError, HomeError, NewerFormatError
from kvctl_node import VERSION, is_later
from kvctl_node.config import NAME_PATTERN, ClusterConfig
from kvctl_node.config.loader import encode_config, load_config
from kvctl_node.config.node_layout import DATABASE_FILE, NODES_FOLDER, STDERR_FILE, node_home
from kvctl_node.errors import ConfigError

FORMAT_VERSION = 2
"""Version of the layout of a cluster's directory; a directory of a newer one is refused. It goes up
when an earlier kvctl would fail on what this one writes. 1: kvctl 0.1.0 and 0.2.0."""
DEFAULT_CLUSTER = "default"
REMOVED_MARK = ".removed-"
"""In the name of a directory that is being deleted; `doctor` finishes what was interrupted."""
_HOME_HINT = "set KVCTL_HOME to a directory where kvctl can store its clusters"
REMOVED_FOLDER = "removed"
"""In a cluster's directory: disks that were given up, for whoever wants to look."""
_MADE_BY_KVCTL = frozenset(
    {"cluster.json", "format", "version", "keys", "lock", "faults.lock"}
    | {"autoscale.json", "gateway.json"}
    | {NODES_FOLDER, REMOVED_FOLDER}
)
_MADE_BY_KVCTL_PREFIXES = (".cluster.json.", ".format.", ".version.", "deferred-")
"""What kvctl puts into a cluster's directory. Beside anything else it deletes nothing."""


def home_directory() -> Path:
    """`$KVCTL_HOME`, or the platform's user state directory. Not necessarily there yet.

    Raises `HomeError` if there is no telling where it is.
    """
    chosen = os.environ.get("KVCTL_HOME")
    if chosen:
        try:
            chosen.encode()
        except UnicodeEncodeError as error:  # `cluster.json` is JSON, and says where it was made
            raise HomeError(f"KVCTL_HOME is not valid UTF-8: {chosen}") from error
        try:
            return Path(chosen).expanduser().absolute()
        except RuntimeError as error:
            raise HomeError(
                f"cannot expand the home directory in KVCTL_HOME: {chosen}",
                hint="set KVCTL_HOME to an absolute path",
            ) from error
    state = os.environ.get("XDG_STATE_HOME")
    if state and not Path(state).is_absolute():
        # It would be another place in every working directory.
        raise HomeError(f"XDG_STATE_HOME is not an absolute path: {state}", hint=_HOME_HINT)
    from platformdirs import user_state_path  # noqa: PLC0415 - not with KVCTL_HOME: it costs 5 ms

    no_home = HomeError(
        "cannot store clusters: the current user has no home directory", hint=_HOME_HINT
    )
    try:
        path = user_state_path("kvctl")
    except RuntimeError as error:
        raise no_home from error
    if not path.is_absolute():  # what older versions of platformdirs make of a missing home
        raise no_home
    return path


class MadeAt(NamedTuple):
    """Where a directory was made, as `cluster.json` keeps it: `inode:ctime_ns:path`.

    Inode and time of change are those of its file `format`, which nothing changes afterwards.
    """

    inode: int
    changed_ns: int
    path: Path

    @classmethod
    def parse(cls, text: str) -> MadeAt:
        """Inverse of `str`. Raises `ConfigError`."""
        inode, _, rest = text.partition(":")
        changed_ns, _, path = rest.partition(":")
        if not (inode.isdigit() and changed_ns.isdigit() and path):
            raise ConfigError(f"invalid made_at value {text!r}: expected INODE:CTIME:PATH")
        return cls(int(inode), int(changed_ns), Path(path))

    def __str__(self) -> str:
        return f"{self.inode}:{self.changed_ns}:{self.path}"

    def is_copied_to(self, other: MadeAt) -> bool:
        """Whether a directory that was made here and is now there was copied; see
        `adopt_copy`."""
        if self.inode != other.inode:
            return True
        return self.changed_ns != other.changed_ns and self.path != other.path


class ClusterDirectory:
    """The directory of one cluster, whether or not it exists."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.name = path.name
        """The cluster's name, which is the directory's."""
        self.home = path.parent.parent
        """The home directory that it is kept in."""
        self.config_path = path / "cluster.json"
        """`cluster.json`; its presence is what makes the cluster exist."""
        self.format_path = path / "format"
        """The file with the layout's version."""
        self.version_path = path / "version"
        """The file with the version of the kvctl that wrote `cluster.json`."""
        self.keys = path / "keys"
        """CURVE keys: `<node>.key` of every node, and `client.key`."""
        self.lock_path = path / "lock"
        """The lock of commands that change the cluster."""
        self.faults_lock_path = path / "faults.lock"
        """The lock of commands that set or lift network faults."""

    def node(self, name: str) -> Path:
        """The data directory of a node."""
        return node_home(self.path, name)

    def stderr_path(self, name: str) -> Path:
        """What a node wrote to its standard error, its last words when it could not start."""
        return self.node(name) / STDERR_FILE

    def exists(self) -> bool:
        """True once the cluster was created completely."""
        return self.config_path.is_file()

    def databases(self) -> list[Path]:
        """The nodes' databases: the data that would be lost with this directory."""
        return sorted(self.path.glob(f"{NODES_FOLDER}/*/{DATABASE_FILE}"))

    def load(self) -> ClusterConfig:
        """The cluster's configuration.

        Raises `ClusterNotFoundError`, `NewerFormatError`, `CopiedClusterError`, or `ConfigError`
        if it is unreadable.
        """
        config = self.load_copy()
        if self.is_copy(config):
            raise CopiedClusterError(
                f"{self.path} was copied from {MadeAt.parse(config.made_at).path} and still uses "
                "the encryption keys and ports of that cluster",
                hint=f"run `kvctl -c {self.name} up` to make it an independent cluster",
            )
        return config

    def place(self) -> MadeAt:
        """Where the directory is. Raises `HomeError`."""
        try:
            status = self.format_path.stat()
        except OSError as error:
            raise HomeError(f"cannot read {self.format_path}: {error.strerror}") from error
        return MadeAt(status.st_ino, status.st_ctime_ns, self.path)

    def is_copy(self, config: ClusterConfig) -> bool:
        """Whether the directory is not the one kvctl made (`adopt_copy`). Raises `HomeError`,
        `ConfigError`."""
        return bool(config.made_at) and MadeAt.parse(config.made_at).is_copied_to(self.place())

    def load_copy(self) -> ClusterConfig:
        """`load` that takes a copy as well."""
        self.check_format()
        try:
            return load_config(self.config_path)
        except ConfigError as error:
            if not self.exists():
                raise ClusterNotFoundError(
                    f"cluster {self.name!r} does not exist",
                    hint=f"run `kvctl -c {self.name} up` to create it, or `kvctl ls` to list "
                    "clusters",
                ) from error
            if is_later(self.written_by()):
                raise self._newer() from error
            raise

    def check_format(self) -> None:
        """Raises `NewerFormatError` if a newer kvctl wrote this directory."""
        if self._layout() > FORMAT_VERSION:
            raise self._newer()

    def _layout(self) -> int:
        """The version of the layout; 0 if it is not a cluster yet. Raises `HomeError`."""
        try:
            text = self.format_path.read_text()
        except FileNotFoundError:
            return 0
        except (OSError, UnicodeDecodeError) as error:
            raise HomeError(f"cannot read {self.format_path}") from error
        if not text.strip().isdigit():
            raise HomeError(
                f"{self.format_path} does not contain a valid format version",
                hint="run `kvctl doctor --fix` to rewrite the file with format version "
                f"{FORMAT_VERSION}",
            )
        return int(text)

    def written_by(self) -> str:
        """The version of kvctl that wrote `cluster.json`; "" if it was one before 0.3.0."""
        try:
            return self.version_path.read_text("utf-8", "replace").strip()
        except OSError:
            return ""

    def _newer(self) -> NewerFormatError:
        writer = self.written_by()
        newer = f"kvctl {writer}" if writer else "a newer kvctl release"
        return NewerFormatError(
            f"cluster {self.name!r} was written by {newer} and cannot be opened by {VERSION}",
            hint=f"upgrade to {newer}{' or later' if writer else ''}; nothing was changed",
        )

    def save(self, config: ClusterConfig) -> ClusterConfig:
        """Replace `cluster.json` atomically: a reader sees the old or the new one, never half.

        Also says which kvctl wrote it, so that an earlier one refuses it. Returns what it holds.
        """
        if config.made_at and not self.is_copy(config):
            self._renew_format()
            config = msgspec.structs.replace(config, made_at=str(self.place()))
        write_private_file(self.config_path, encode_config(config) + b"\n")
        if self.written_by() != VERSION:
            write_private_file(self.version_path, f"{VERSION}\n".encode())
        return config

    def is_of_earlier_layout(self) -> bool:
        """Whether only versions have written here that cannot read what this one writes."""
        return self.exists() and self.written_by() != VERSION and self._layout() < FORMAT_VERSION

    def _renew_format(self) -> None:
        """Write the present version into the same file: a new one would look like a copy."""
        content = f"{FORMAT_VERSION}\n".encode()
        try:
            if self.format_path.read_bytes() != content:
                with self.format_path.open("r+b") as file:
                    file.write(content)
        except OSError as error:
            raise HomeError(f"cannot write {self.format_path}: {error.strerror}") from error

    def write_format(self) -> None:
        """Say which layout this directory has."""
        write_private_file(self.format_path, f"{FORMAT_VERSION}\n".encode())

    def mend_format(self) -> None:
        """Write the file with the version again, and note that this is the place: it is a new
        file. Raises `ConfigError`, `HomeError`."""
        self.write_format()
        self.save(msgspec.structs.replace(self.load_copy(), made_at=str(self.place())))

    def foreign_entries(self) -> list[str]:
        """What lies in the directory and was not put there by kvctl, sorted. Raises `HomeError`."""
        try:
            names = sorted(entry.name for entry in self.path.iterdir())
        except FileNotFoundError:
            return []
        except OSError as error:
            raise HomeError(f"cannot read {self.path}: {error.strerror}") from error
        return [
            name
            for name in names
            if name not in _MADE_BY_KVCTL and not name.startswith(_MADE_BY_KVCTL_PREFIXES)
        ]

    def refuse_foreign(self) -> None:
        """Raises `HomeError` if the directory is no cluster and holds what others put there."""
        foreign = [] if self.exists() else self.foreign_entries()
        if foreign:
            raise HomeError(
                f"{self.path} is not a cluster directory and contains files that kvctl did not "
                f"create, such as {foreign[0]}",
                hint=f"choose another cluster name with -c, or {_HOME_HINT}",
            )

    def remove(self) -> None:
        """Delete the directory with all data in it. Raises `HomeError`.

        A directory that is no cluster is only deleted if kvctl made all that is in it.

        It is renamed first: a cluster is there or not, never half, and a command that waits for
        its lock cannot put a file into the directory while it is being emptied.
        """
        self.refuse_foreign()
        discarded = self.path.with_name(f".{self.name}{REMOVED_MARK}{os.urandom(4).hex()}")
        try:
            self.path.rename(discarded)
            shutil.rmtree(discarded)
        except FileNotFoundError:
            return  # somebody else was quicker
        except OSError as error:
            raise HomeError(f"cannot delete {self.path}: {error.strerror}") from error


def cluster_directory(name: str, home: Path | None = None) -> ClusterDirectory:
    """The directory a cluster of this name has or would have. Raises `ConfigError`."""
    if not NAME_PATTERN.match(name):
        raise ConfigError(
            f"invalid cluster name {name!r}",
            hint="use up to 32 lowercase letters, digits or dashes, starting with a letter",
        )
    return ClusterDirectory((home or home_directory()) / "clusters" / name)


def cluster_directories(home: Path | None = None) -> list[ClusterDirectory]:
    """Every directory under `clusters/`, complete or not, by name."""
    clusters = (home or home_directory()) / "clusters"
    try:
        entries = sorted(entry for entry in clusters.iterdir() if entry.is_dir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise HomeError(f"cannot read {clusters}: {error.strerror}", hint=_HOME_HINT) from error
    return [ClusterDirectory(entry) for entry in entries if NAME_PATTERN.match(entry.name)]


def cluster_names(home: Path | None = None) -> list[str]:
    """The names of the clusters that exist, sorted."""
    return [directory.name for directory in cluster_directories(home) if directory.exists()]


def choose_cluster(wanted: str | None = None, home: Path | None = None) -> str:
    """The name of the cluster a command means.

    Returns `default` when there is none at all, so that `up` can make it. Raises
    `ClusterNotFoundError` when there are several and none is meant, and `ConfigError` for an empty
    name: `-c "$CLUSTER"` with a variable that is not set means no cluster, not the only one.
    """
    if wanted == "":
        raise ConfigError(
            "the cluster name is empty",
            hint="specify a name, or omit -c to use KVCTL_CLUSTER or the only existing cluster",
        )
    named = wanted or os.environ.get("KVCTL_CLUSTER")
    if named:
        return named
    names = cluster_names(home)
    if len(names) == 1:
        return names[0]
    if not names or DEFAULT_CLUSTER in names:
        return DEFAULT_CLUSTER
    raise ClusterNotFoundError(
        f"no cluster selected, and {len(names)} clusters exist: {', '.join(names)}",
        hint="select one with `-c NAME` or KVCTL_CLUSTER",
    )


def open_cluster(
    wanted: str | None = None, home: Path | None = None
) -> tuple[ClusterDirectory, ClusterConfig]:
    """Choose a cluster and load its configuration: what every client command starts with.

    Raises what `choose_cluster`, `cluster_directory` and `ClusterDirectory.load` raise.
    """
    name = choose_cluster(wanted, home)
    directory = cluster_directory(name, home)
    if not wanted and not directory.exists() and not cluster_names(home):
        raise ClusterNotFoundError("no cluster exists yet", hint="run `kvctl up` to create one")
    return directory, directory.load()


def make_private_directory(path: Path) -> None:
    """Create a directory (and its parents) that only this user can enter. Raises `HomeError`."""
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise HomeError(
            f"cannot create directory {path}: {error.strerror}", hint=_HOME_HINT
        ) from error


def write_private_file(path: Path, content: bytes) -> None:
    """Write a file of mode 0600, synced and renamed into place. Raises `HomeError`."""
    beside = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        descriptor = os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        beside.replace(path)
    except OSError as error:
        beside.unlink(missing_ok=True)
        raise HomeError(f"cannot write {path}: {error.strerror}") from error
