"""Child processes that run in a scratch directory.

A mutant can turn any path into a relative or a default one, and then write or delete it. The
child's working directory, home directory and clusters therefore last only as long as the child.
"""

import multiprocessing
import os
from collections.abc import Callable, Iterator
from tempfile import TemporaryDirectory
from typing import Any


def _enter(scratch: str) -> None:
    os.chdir(scratch)
    for name in [name for name in os.environ if name.startswith("XDG_")]:
        del os.environ[name]
    os.environ.update(HOME=scratch, KVCTL_HOME=f"{scratch}/kvctl")


def run_forked(work: Callable[[], Iterator[Any]], on_item: Callable[[Any], None]) -> int:
    """Pass each item that `work` yields in a child process to `on_item`. Return the exit code."""
    context = multiprocessing.get_context("fork")
    reader, writer = context.Pipe(duplex=False)

    def send_items(scratch: str) -> None:
        os.setpgid(0, 0)  # Ctrl-C must reach only the parent, or it would look like a failed test.
        _enter(scratch)
        for item in work():
            writer.send(item)

    with TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        child = context.Process(target=send_items, args=[scratch])
        child.start()
        writer.close()
        try:
            while True:
                on_item(reader.recv())
        except EOFError:
            child.join()
            return child.exitcode
        finally:
            child.kill()
