"""Running the user's command for `--merge`, and checking whether it succeeded."""

import signal
from collections.abc import Iterable, Mapping
from contextlib import closing

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.processes.filter_job import run_filter
from kvctl.terminal.stderr_relay import StderrRelay

OUTPUT_BYTES_MAX = 128 * 1024 * 1024
"""The limit on each output stream. It equals the largest record that `load` reads."""
_CHECK_PIPELINES = (
    "kvctl_check() {"
    ' if [ "$BASH_SUBSHELL" != "${kvctl_shell-}" ]; then'
    """ kvctl_shell=$BASH_SUBSHELL; trap 'kvctl_check "${PIPESTATUS[@]}"' EXIT; fi;"""
    " while [ $# -gt 1 ]; do"
    f' case $1 in 0|{128 + signal.SIGPIPE}) shift;; *) exit "$1";; esac; done; }};'
    """ set -T; trap 'kvctl_check "${PIPESTATUS[@]}"' DEBUG RETURN; """
)
"""Bash code that ends the shell, or a subshell, once an early stage of a pipeline has failed.

`pipefail` is no substitute. It counts SIGPIPE as a failure, so `sort | head -1 && echo end` would
omit a line, and it reports only the last failed stage. The code is on one line, so that the shell's
errors have the line numbers of the user's command.
"""


class MergeFailedError(KvctlError):
    """The `--merge` command failed to produce a value, so nothing was written."""

    exit_code = ExitCode.NO


def run_merge_command(
    key: str,
    versions: Iterable[Mapping[str, object]],
    command_line: str,
    variables: Mapping[str, str] | None = None,
) -> bytes:
    """Pipe the versions as JSON Lines to the user's shell command, and return its output.

    `variables` are added to the command's environment. Raises `MergeFailedError` if any stage of a
    pipeline fails, or if the output is blank.
    """
    lines = b"".join(msgspec.json.encode({"key": key, **version}) + b"\n" for version in versions)
    shell = ["bash", "--posix", "-c", _CHECK_PIPELINES + command_line]
    try:
        with closing(StderrRelay()) as stderr:
            done = run_filter(shell, lines, OUTPUT_BYTES_MAX, stderr.write, variables)
    except OSError as error:
        raise MergeFailedError(
            f"cannot start bash for the merge command: {error.strerror}; nothing was written",
            hint="check that bash is installed and on your PATH",
        ) from error
    if done.failure or not done.stdout.strip():
        raise MergeFailedError(
            f"the merge command {done.failure or 'printed no value'}; nothing was written",
            hint="use a command that reads one JSON object per version from stdin and prints the "
            "merged value, and in which every stage of a pipeline succeeds",
        )
    return done.stdout
