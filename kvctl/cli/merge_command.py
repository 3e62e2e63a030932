"""Running the shell command that `--merge` names, with a limit on its output."""

from __future__ import annotations

import os
import select
import selectors
import subprocess
from collections.abc import Iterable, Mapping

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.streams import print_error_lines
from kvctl.text.sizes import format_size
from kvctl_node.errors import TooLargeError

OUTPUT_BYTES_MAX = 128 * 1024 * 1024
"""The limit on each output stream. It equals the largest record that `load` reads."""
_READ_BYTES = 64 * 1024


class MergeFailedError(KvctlError):
    """The `--merge` command failed to produce a value, so nothing was written."""

    exit_code = ExitCode.NO


def run_merge_command(
    key: str, versions: Iterable[Mapping[str, object]], command_line: str
) -> bytes:
    """Pipe the versions as JSON Lines to the user's shell command, and return its output."""
    lines = b"".join(msgspec.json.encode({"key": key, **version}) + b"\n" for version in versions)
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command_line, shell=True, stdin=pipe, stdout=pipe, stderr=pipe
    ) as process:
        try:
            value, errors = _communicate(process, lines)
        except BaseException:
            process.kill()
            raise
    if errors:
        print_error_lines(errors.decode("utf-8", "surrogateescape"))
    # A pipeline such as `mistyped | cat` exits with code 0, so empty output with an error message
    # counts as a failure. Empty output alone may be intentional.
    if process.returncode or (errors and not value):
        problem = (
            f"exited with code {process.returncode}" if process.returncode else "printed no value"
        )
        raise MergeFailedError(
            f"the merge command {problem}; nothing was written",
            hint="use a command that reads one JSON object per version from stdin and prints the "
            "merged value",
        )
    return value


def _communicate(process: subprocess.Popen[bytes], data: bytes) -> tuple[bytes, bytes]:
    """Send `data`, and return stdout and stderr. Raise `TooLargeError` if one exceeds the limit."""
    assert process.stdin and process.stdout and process.stderr
    unsent, value, errors = memoryview(data), bytearray(), bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdin, selectors.EVENT_WRITE)
        selector.register(process.stdout, selectors.EVENT_READ, value)
        selector.register(process.stderr, selectors.EVENT_READ, errors)
        while selector.get_map():
            for ready, _ in selector.select():
                if ready.fileobj is process.stdin:
                    unsent = _write_some(ready.fd, unsent)
                    if not unsent:
                        selector.unregister(process.stdin)
                        process.stdin.close()
                elif chunk := os.read(ready.fd, _READ_BYTES):
                    ready.data.extend(chunk)
                else:
                    selector.unregister(ready.fileobj)
            if max(len(value), len(errors)) > OUTPUT_BYTES_MAX:
                raise TooLargeError(
                    f"the merge command printed more than {format_size(OUTPUT_BYTES_MAX)}; "
                    "nothing was written",
                    hint="use a command that prints only the merged value",
                )
    return bytes(value), bytes(errors)


def _write_some(descriptor: int, data: memoryview) -> memoryview:
    """Write to a ready pipe without blocking, and return the data that remains to be written."""
    try:
        return data[os.write(descriptor, data[: select.PIPE_BUF]) :]
    except BrokenPipeError:  # The command does not have to read its input.
        return data[:0]
