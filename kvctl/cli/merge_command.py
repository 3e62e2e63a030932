"""Running the user's command for `--merge`, and checking whether it succeeded."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.processes.filter_job import run_filter
from kvctl.terminal.stderr_relay import StderrRelay

OUTPUT_BYTES_MAX = 128 * 1024 * 1024
"""The limit on each output stream. It equals the largest record that `load` reads."""
PIPEFAIL_HINT = (
    "use `--merge \"bash -o pipefail -c 'PIPELINE'\"`, which writes nothing if any stage fails"
)


class MergeFailedError(KvctlError):
    """The `--merge` command failed to produce a value, so nothing was written."""

    exit_code = ExitCode.NO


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
    with closing(StderrRelay()) as stderr:
        done = run_filter(["/bin/sh", "-c", command_line], lines, OUTPUT_BYTES_MAX, stderr.write)
    # A pipeline such as `mistyped | cat` exits with code 0, so empty output with an error message
    # counts as a failure. Empty output alone may be intentional.
    if done.failure or (stderr.has_output and not done.stdout):
        problem = done.failure or "printed no value"
        raise MergeFailedError(
            f"the merge command {problem}; nothing was written",
            hint="use a command that reads one JSON object per version from stdin and prints the "
            "merged value",
        )
    if stderr.has_output:
        on_suspect("wrote to standard error")
    elif not done.stdout.strip():
        on_suspect("printed no value")
    return done.stdout
