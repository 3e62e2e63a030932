"""`ClusterDirectory`: the files of one cluster, and how its configuration is loaded and saved."""

import errno
import os
from pathlib import Path

import msgspec

from kvctl.errors import (
    ClusterNotFoundError,
    CopiedClusterError,
    HomeError,
    NewerFormatError,
    WrongEngineError,
)
from kvctl.paths.format_marker import FormatMarker, MadeAt
from kvctl_node import VERSION, is_later
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.forced_removals import REMOVALS_FILE, Removals
from kvctl_node.config.loader import encode_config, load_config
from kvctl_node.config.node_layout import (
    DATABASE_FILE,
    LOST_FOUND_FOLDER,
    LOST_FOUND_RECORDS,
    NODES_FOLDER,
    SLOW_MOTION_FILE,
    STDERR_FILE,
    WATCHES_FOLDER,
    node_home,
)
from kvctl_node.config.permissions import hint_if_denied, is_missing
from kvctl_node.errors import ConfigError
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.migrations import FORMAT_VERSION

DEFAULT_ENGINE = "builtin"
REMOVED_MARK = ".removed-"
"""Marks the name of a directory that is being deleted. `doctor` finishes interrupted deletions."""
HOME_HINT = "set KVCTL_HOME to a directory where kvctl can store its clusters"
REMOVED_FOLDER = "removed"
"""The subdirectory in which the data of force-removed nodes is kept for inspection."""
UPDATE_LOCK_PREFIX = "update-lock-"
"""Starts the name of each file that locks a key for `kvctl update`."""
_KVCTL_ENTRIES = frozenset(
    {"cluster.json", "format", "version", "keys", "lock", "faults.lock"}
    | {"autoscale.json", "gateway.json", "gateway.off.json", "gateway.password", "engine"}
    | {"http-gateway.json", "http-gateway.off.json", "http-gateway.token"}
    | {"foreground", NODES_FOLDER, REMOVED_FOLDER, LOST_FOUND_FOLDER, SLOW_MOTION_FILE}
    | {REMOVALS_FILE, WATCHES_FOLDER, "durability-chosen", "history", "dashboard-warnings"}
)
_KVCTL_ENTRY_PREFIXES = (
    ".cluster.json.",
    ".durability-chosen.",
    ".erasure.json.",
    ".format.",
    ".version.",
    "client-load.jsonl",
    "deferred-",
    "erasure.json",
    "gateway-errors",
    "gateway-faults",
    "gateway-state",
    "operator.jsonl",
    UPDATE_LOCK_PREFIX,
)
"""The prefixes of the other files that kvctl creates in a cluster directory.

kvctl never deletes an incomplete cluster directory that contains anything else.
"""


class ClusterDirectory:
    """The paths and files of one cluster, which may not exist yet."""

    engine = DEFAULT_ENGINE
    """The engine whose clusters this class opens. Other engines use a subclass."""
    format_version = FORMAT_VERSION

    def __init__(self, path: Path) -> None:
        self.path = path
        self.name = path.name
        """The cluster's name, which is also the directory's name."""
        self.home = path.parent.parent
        """The home directory that contains the cluster."""
        self.config_path = path / "cluster.json"
        """The path of `cluster.json`. The cluster exists if and only if this file does."""
        self.format_path = path / "format"
        """The file that contains the format version."""
        self._marker = FormatMarker(self.format_path, self.format_version)
        self.version_path = path / "version"
        """The file that contains the kvctl version that wrote `cluster.json`."""
        self.keys = path / "keys"
        """The directory of CURVE keys: `<node>.key` for each node, and `client.key`."""
        self.lock_path = path / "lock"
        """The lock file for commands that modify the cluster."""
        self.faults_lock_path = path / "faults.lock"
        """The lock file for commands that inject or heal network faults."""
        self.foreground_path = path / "foreground"
        """The file whose deletion ends `kvctl up --fg`."""
        self.durability_chosen_path = path / "durability-chosen"
        """The file that exists if `storage.durability` is deliberate, and not an old default."""
        self.operator_log_path = path / "operator.jsonl"
        """The cluster's own log of actions, faults, membership changes and crashes."""
        self.history_path = path / "history"
        """The directory for the rest of the cluster's history, such as removed nodes' events."""
        self.erasure_path = path / "erasure.json"
        """The record of the latest reset or loss of a last copy, which ends a watch."""
        self.client_load_path = path / "client-load.jsonl"
        """The log of the requests of `kvctl bench` and of the dashboard's background traffic."""
        self.dashboard_warnings = path / "dashboard-warnings"
        """The directory of the warnings that a dashboard leaves for the next one."""

    def selection(self) -> dict[str, str]:
        """Return the environment variables that make another process select this cluster."""
        return {"KVCTL_CLUSTER": self.name, "KVCTL_HOME": str(self.home)}

    def node(self, name: str) -> Path:
        """Return a node's data directory."""
        return node_home(self.path, name)

    def stderr_path(self, name: str) -> Path:
        """Return the file that captures a node's standard error, including startup failures."""
        return self.node(name) / STDERR_FILE

    def background_log_path(self, log_name: str) -> Path:
        """Return the file that captures a background process's standard error."""
        return self.path / f"deferred-{log_name}.log"

    def exists(self) -> bool:
        """Return True if the cluster has been fully created, or its directory is inaccessible."""
        return not is_missing(self.config_path)

    def databases(self) -> list[Path]:
        """Return the paths of the nodes' database files."""
        return sorted(self.path.glob(f"{NODES_FOLDER}/*/{DATABASE_FILE}"))

    def data_directories(self) -> list[Path]:
        """Return the directories that hold a node's data, or that cannot be listed to find out."""
        found: set[Path] = set()
        for folder in (NODES_FOLDER, REMOVED_FOLDER, LOST_FOUND_FOLDER):
            root = self.path / folder
            errors: list[OSError] = []
            paths = []
            for parent, _, names in os.walk(root, onerror=errors.append, followlinks=True):
                if any(".sqlite" in name or name == LOST_FOUND_RECORDS for name in names):
                    paths.append(Path(parent))
            paths += [Path(error.filename) for error in errors if error.errno != errno.ENOENT]
            for path in paths:
                # Report the entry of `root` that contains the path, however deep the path is.
                parts = path.relative_to(root).parts
                found.add(root / parts[0] if parts else root)
        return sorted(found)

    def load(self) -> ClusterConfig:
        """Load the cluster's configuration.

        Raises `ClusterNotFoundError`, `NewerFormatError` or `CopiedClusterError`, or `ConfigError`
        if the file is unreadable.
        """
        config = self.load_copy()
        if self.is_copy(config):
            raise CopiedClusterError(
                f"{self.path} was copied from {MadeAt.parse(config.made_at).path} and still uses "
                "the encryption keys and ports of that cluster",
                hint=Advice(
                    "run {} to make it an independent cluster, or {} to read it without "
                    "changing it",
                    ("-c", self.name, "up"),
                    ("inspect", "KEY"),
                ),
            )
        return config

    @property
    def engine_path(self) -> Path:
        """The file that names the cluster's engine. It is absent for the built-in engine."""
        return self.path / "engine"

    def recorded_engine(self) -> str | None:
        """Return the name of the cluster's engine, or None if there is no cluster yet.

        Raises `HomeError`.
        """
        try:
            return self.engine_path.read_text("utf-8", "replace").strip()
        except FileNotFoundError, NotADirectoryError:
            return DEFAULT_ENGINE if self.exists() else None
        except OSError as error:
            raise HomeError(
                f"cannot read {self.engine_path}: {error.strerror}",
                hint_if_denied(error, self.engine_path),
            ) from error

    def current_origin(self) -> MadeAt:
        """Return the directory's current inode, ctime and path. Raises `HomeError`."""
        return self._marker.origin()

    def is_copy(self, config: ClusterConfig) -> bool:
        """Return True if this directory is a copy of the one that kvctl created.

        Raises `HomeError` or `ConfigError`.
        """
        return bool(config.made_at) and MadeAt.parse(config.made_at).is_copied_to(
            self.current_origin()
        )

    def load_copy(self) -> ClusterConfig:
        """Load the configuration as `load` does, but accept a copied directory."""
        self.check_format()
        try:
            return load_config(self.config_path)
        except ConfigError as error:
            if not self.exists():
                raise ClusterNotFoundError(
                    f"cluster {self.name!r} does not exist",
                    hint=Advice(
                        "run {} to create it, or {} to list clusters",
                        ("-c", self.name, "up"),
                        ("ls",),
                    ),
                ) from error
            error.advice = hint_if_denied(error.__cause__, self.config_path) or error.advice
            if is_later(self.written_by()):
                raise self._newer_format_error() from error
            raise

    def check_format(self) -> None:
        """Raise `NewerFormatError` for a newer format, or `WrongEngineError` for another engine."""
        if (engine := self.recorded_engine()) not in (None, self.engine):
            raise WrongEngineError(
                f"cluster {self.name!r} uses the {engine!r} engine, but this operation needs the "
                f"{self.engine!r} engine",
                hint="choose another cluster with -c",
            )
        if self._marker.read() > self.format_version:
            raise self._newer_format_error()

    def written_by(self) -> str:
        """Return the kvctl version that wrote `cluster.json`, or "" if none is recorded."""
        try:
            return self.version_path.read_text("utf-8", "replace").strip()
        except OSError:
            return ""

    def _newer_format_error(self) -> NewerFormatError:
        writer = self.written_by()
        newer = f"kvctl {writer}" if writer else "a newer kvctl release"
        return NewerFormatError(
            f"cluster {self.name!r} was written by {newer} and cannot be opened by {VERSION}",
            hint=f"upgrade to {newer}{' or later' if writer else ''}; nothing was changed",
        )

    def save(self, config: ClusterConfig) -> ClusterConfig:
        """Replace `cluster.json` atomically, and return the configuration as saved.

        This first records the current format version, so that releases with an older format refuse
        to open the cluster. A copy is left unmarked until `up` adopts it.
        """
        if not self.is_copy(config):
            if not self.format_path.exists():
                self.write_format()
            self._marker.upgrade()
            if config.made_at:
                config = msgspec.structs.replace(config, made_at=str(self.current_origin()))
        write_private_file(self.config_path, encode_config(config) + b"\n")
        if self.written_by() != VERSION:
            write_private_file(self.version_path, f"{VERSION}\n".encode())
        return config

    def has_older_layout(self) -> bool:
        """Return True if the next `save` will lock out the release that wrote the directory."""
        return self.exists() and self._marker.read() < self.format_version

    def write_format(self) -> None:
        """Create the `format` file with the current format version."""
        write_private_file(self.format_path, f"{self.format_version}\n".encode())

    def repair_format(self) -> None:
        """Recreate the `format` file, and record its new inode as the directory's origin.

        Raises `ConfigError` or `HomeError`.
        """
        self.write_format()
        self.save(msgspec.structs.replace(self.load_copy(), made_at=str(self.current_origin())))

    def save_removals(self, removals: Removals) -> None:
        """Durably replace the record of force-removals. Raises `HomeError`."""
        path = self.path / REMOVALS_FILE
        try:
            if removals:
                durable_file.write_file(path, msgspec.json.encode(removals) + b"\n")
            else:
                durable_file.remove_file(path)
        except OSError as error:
            hint = hint_if_denied(error, path)
            raise HomeError(f"cannot write {path}: {error.strerror}", hint) from error

    def foreign_entries(self) -> list[str]:
        """Return the sorted names of entries that kvctl did not create. Raises `HomeError`."""
        try:
            names = sorted(entry.name for entry in self.path.iterdir())
        except FileNotFoundError:
            return []
        except OSError as error:
            raise HomeError(f"cannot read {self.path}: {error.strerror}") from error
        return [
            name
            for name in names
            if name not in _KVCTL_ENTRIES and not name.startswith(_KVCTL_ENTRY_PREFIXES)
        ]

    def reject_foreign(self) -> None:
        """Raise `HomeError` if the directory is not a cluster and contains foreign files."""
        foreign = [] if self.exists() else self.foreign_entries()
        if foreign:
            raise HomeError(
                f"{self.path} is not a cluster directory and contains files that kvctl did not "
                f"create, such as {foreign[0]}",
                hint=f"choose another cluster name with -c, or {HOME_HINT}",
            )

    def remove(self) -> None:
        """Delete the directory and all of its data. Raises `HomeError`.

        A directory that is not a cluster is deleted only if kvctl created everything in it.

        The directory is renamed first. That makes the removal atomic, and prevents a command that
        is waiting for the lock from creating a file in the directory while it is being emptied.
        """
        import shutil  # noqa: PLC0415 - it loads three compression libraries

        self.reject_foreign()
        discarded = self.path.with_name(f".{self.name}{REMOVED_MARK}{os.urandom(4).hex()}")
        try:
            durable_file.rename(self.path, discarded)
            shutil.rmtree(discarded)
        except FileNotFoundError:
            return  # another process deleted it first
        except OSError as error:
            raise HomeError(f"cannot delete {self.path}: {error.strerror}") from error


def make_private_directory(path: Path) -> None:
    """Create a directory with mode 0700, and any missing parents. Raises `HomeError`."""
    try:
        durable_file.make_directory(path)
    except OSError as error:
        raise HomeError(
            f"cannot create directory {path}: {error.strerror}", hint=HOME_HINT
        ) from error


def write_private_file(path: Path, content: bytes) -> None:
    """Write a file with mode 0600 atomically and durably. Raises `HomeError`."""
    try:
        durable_file.write_file(path, content)
    except OSError as error:
        raise HomeError(f"cannot write {path}: {error.strerror}") from error
