"""The `format` file, which keeps earlier releases out of a cluster and identifies copies.

Every release reads this file before it acts on a cluster, and refuses a number higher than its own.
A cluster of the built-in engine records the data format of its nodes, so a release that introduces
a data format locks out all earlier ones without any change here. Nodes never read the file.

| Number | Cluster |
|---|---|
| 1 | Built-in engine, with data format 4 or 5 |
| 2 | Built-in engine, with data format 6 or 7 |
| 3 and 4 | Cassandra |
| 7 and higher | Built-in engine: the data format (`kvctl_node.storage.migrations`) |

The file is updated in place and never replaced, because its inode identifies the directory.
"""

from pathlib import Path
from typing import NamedTuple

from kvctl.errors import HomeError
from kvctl_node.advice import Advice
from kvctl_node.config.parsing import is_integer
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.errors import ConfigError
from kvctl_node.storage.disk import durable_file


class MadeAt(NamedTuple):
    """The origin of a cluster directory, stored in `cluster.json` as `inode:ctime_ns:path`.

    The inode and ctime are those of the directory's `format` file, which is never replaced.
    """

    inode: int
    changed_ns: int
    path: Path

    @classmethod
    def parse(cls, text: str) -> MadeAt:
        """Parse the output of `str`. Raises `ConfigError` if the text is malformed."""
        inode, _, rest = text.partition(":")
        changed_ns, _, path = rest.partition(":")
        if not (is_integer(inode) and is_integer(changed_ns) and path):
            raise ConfigError(f"invalid made_at value {text!r}: expected INODE:CTIME:PATH")
        return cls(int(inode), int(changed_ns), Path(path))

    def __str__(self) -> str:
        return f"{self.inode}:{self.changed_ns}:{self.path}"

    def is_copied_to(self, other: MadeAt) -> bool:
        """Return True if a directory created here and found at `other` is a copy.

        `kvctl.cluster.state.create` explains the rule.
        """
        if self.inode != other.inode:
            return True
        return self.changed_ns != other.changed_ns and self.path != other.path


class FormatMarker(NamedTuple):
    """A cluster's `format` file. Methods raise `HomeError`."""

    path: Path
    current: int
    """The number that this release writes, which is also the highest that it accepts."""

    def read(self) -> int:
        """Return the recorded number, or 0 if the file does not exist."""
        try:
            text = self.path.read_text()
        except FileNotFoundError:
            return 0
        except (OSError, UnicodeDecodeError) as error:
            raise HomeError(f"cannot read {self.path}", hint_if_denied(error, self.path)) from error
        if not is_integer(text.strip()):
            raise HomeError(
                f"{self.path} does not contain a valid format version",
                hint=Advice(
                    "run {} to rewrite the file with format version {current}",
                    ("doctor", "--fix"),
                    current=self.current,
                ),
            )
        return int(text)

    def origin(self) -> MadeAt:
        """Return the file's inode and ctime, and the path of its directory."""
        try:
            status = self.path.stat()
        except OSError as error:
            raise HomeError(f"cannot read {self.path}: {error.strerror}") from error
        return MadeAt(status.st_ino, status.st_ctime_ns, self.path.parent)

    def upgrade(self) -> None:
        """Raise the recorded number to the current one, durably. A higher number is kept."""
        if self.read() < self.current:
            try:
                with self.path.open("r+b") as file:
                    file.write(f"{self.current}\n".encode())
                    file.truncate()
                durable_file.sync_file(self.path)
            except OSError as error:
                raise HomeError(
                    f"cannot write {self.path}: {error.strerror}", hint_if_denied(error, self.path)
                ) from error
