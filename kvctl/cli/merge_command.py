"""Running the user's command for `--merge` and `kvctl update`, with a limit on its output."""

from __future__ import annotations

import os
import select
import selectors
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.terminal.streams import print_error_lines
from kvctl.text.sizes import format_size
from kvctl_node.errors import TooLargeError

OUTPUT_BYTES_MAX = 128 * 1024 * 1024
"""The limit on each output stream. It equals the largest record that `load` reads."""
PIPEFAIL_HINT = (
    "use `--merge \"bash -o pipefail -c 'PIPELINE'\"`, which writes nothing if any stage fails"
)
_READ_BYTES = 64 * 1024


class MergeFailedError(KvctlError):
    """The `--merge` command failed to produce a value, so nothing was written."""

    exit_code = ExitCode.NO


class CommandFailedError(KvctlError):
    """The command of `kvctl update` could not start or did not succeed, so nothing was written."""

    kind = "command_failed"
    exit_code = ExitCode.NO


class EmptyOutputError(CommandFailedError):
    """The command of `kvctl update` printed nothing, so nothing was written."""

    kind = "empty_output"


def run_merge_command(
    key: str,
    versions: Iterable[Mapping[str, object]],
    command_line: str,
    on_suspect: Callable[[str], None] = lambda _: None,
) -> bytes:
    """Pipe the versions as JSON Lines to the user's shell command, and return its output.

    A pipeline exits with the code of its last stage. If an earlier stage may have failed,
    `on_suspect` receives the evidence, as a phrase that completes "the merge command ...".
    """
    lines = b"".join(msgspec.json.encode({"key": key, **version}) + b"\n" for version in versions)
    done = _run(["/bin/sh", "-c", command_line], lines, OUTPUT_BYTES_MAX)
    # A pipeline such as `mistyped | cat` exits with code 0, so empty output with an error message
    # counts as a failure. Empty output alone may be intentional.
    if done.returncode or (done.stderr and not done.stdout):
        problem = _describe_exit(done.returncode) if done.returncode else "printed no value"
        raise MergeFailedError(
            f"the merge command {problem}; nothing was written",
            hint="use a command that reads one JSON object per version from stdin and prints the "
            "merged value",
        )
    if done.stderr:
        on_suspect("wrote to standard error")
    elif not done.stdout.strip():
        on_suspect("printed no value")
    return done.stdout


def run_update_command(words: Sequence[str], value: bytes, bytes_max: int) -> bytes:
    """Pipe a value to a program without a shell, and return its output.

    Raises `CommandFailedError`, or `TooLargeError` as soon as the output exceeds `bytes_max`.
    """
    try:
        done = _run(words, value, bytes_max)
    except OSError as error:
        raise CommandFailedError(
            f"cannot run {words[0]!r}: {error.strerror}; nothing was written",
            hint="pass a program and its arguments as separate words, or run a pipeline with "
            "`-- bash -o pipefail -c 'PIPELINE'`",
        ) from error
    if done.returncode:
        raise CommandFailedError(
            f"{words[0]!r} {_describe_exit(done.returncode)}; nothing was written",
            hint="use a command that reads the value from stdin and prints the new value",
        )
    if not done.stdout:
        raise EmptyOutputError(
            f"{words[0]!r} printed no value; nothing was written",
            hint="use `kvctl put KEY ''` if you intend to store an empty value",
        )
    return done.stdout


def _describe_exit(code: int) -> str:
    return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"


def _run(words: Sequence[str], data: bytes, bytes_max: int) -> subprocess.CompletedProcess[bytes]:
    """Run a program with `data` as its input, and print whatever it writes to stderr."""
    pipe = subprocess.PIPE
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        try:
            value, errors = _communicate(process, data, bytes_max)
        except BaseException:
            _kill_with_descendants(process.pid)
            raise
    if errors:
        print_error_lines(errors.decode("utf-8", "surrogateescape"))
    return subprocess.CompletedProcess(words, process.returncode, value, errors)


def _kill_with_descendants(pid: int) -> None:
    """Kill a command, which shares kvctl's process group so that it can use the terminal."""
    import psutil  # noqa: PLC0415 - not in a browser

    parent = psutil.Process(pid)
    for process in (parent, *parent.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            process.kill()


def _communicate(
    process: subprocess.Popen[bytes], data: bytes, bytes_max: int
) -> tuple[bytes, bytes]:
    """Send `data`, and return stdout and stderr. Raise `TooLargeError` if one exceeds its limit."""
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
            for output, limit in ((value, bytes_max), (errors, OUTPUT_BYTES_MAX)):
                if len(output) > limit:
                    raise TooLargeError(
                        f"the command printed more than {format_size(limit)}; nothing was written",
                        hint="use a command that prints only the new value",
                    )
    return bytes(value), bytes(errors)


def _write_some(descriptor: int, data: memoryview) -> memoryview:
    """Write to a ready pipe without blocking, and return the data that remains to be written."""
    try:
        return data[os.write(descriptor, data[: select.PIPE_BUF]) :]
    except BrokenPipeError:  # The command does not have to read its input.
        return data[:0]
