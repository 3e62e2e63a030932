"""Registering a watch with the nodes (see `kvctl_node.runtime.watched_prefixes`)."""

import fcntl
import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory
from kvctl_node.config.node_layout import WATCHES_FOLDER
from kvctl_node.protocol.admin_messages import WATCHES, NoArguments


@contextmanager
def registered(directory: ClusterDirectory, prefix: str) -> Iterator[None]:
    """Hold the locked file that exempts `prefix` from sampling. Raises `HomeError`."""
    folder = directory.path / WATCHES_FOLDER
    with ExitStack() as cleanup:
        try:
            folder.mkdir(mode=0o700, exist_ok=True)
            _create_locked(folder, prefix.encode(), cleanup)
        except OSError as error:
            raise HomeError(f"cannot create a file in {folder}: {error.strerror}") from error
        yield


def _create_locked(folder: Path, content: bytes, cleanup: ExitStack) -> None:
    while True:
        path = folder / uuid.uuid4().hex
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        cleanup.callback(os.close, descriptor)
        cleanup.callback(path.unlink, missing_ok=True)
        os.write(descriptor, content)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            continue  # Do not wait for the node that is deleting the file, which may be paused.
        if path.exists():  # A node deletes the file if it finds it before it is locked.
            return


def notify_nodes(directory: ClusterDirectory, prefix: str, timeout_s: float) -> set[str]:
    """Make the nodes read the registrations now, and return those that confirm `prefix`."""
    with AdminClient(directory, directory.load(), timeout_s=timeout_s) as nodes:
        answers = nodes.query(dict.fromkeys(nodes.names, NoArguments()), WATCHES, may_refuse=True)
    return {name for name, answer in answers.items() if prefix in answer.prefixes}
