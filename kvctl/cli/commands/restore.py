"""`kvctl restore`: write the records of a backup to a cluster."""

import re
import time
from pathlib import Path
from typing import Annotated

from kvctl.cli.backpressure import backpressure_for
from kvctl.cli.confirm import require_named_cluster
from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, check_directory_path
from kvctl.cli.registration import command
from kvctl.cli.render.load_summary import LoadReporter, load_exit_code
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.errors import ExitCode
from kvctl.terminal.progress import Progress
from kvctl.transfer.backup import MANIFEST_FILE, RECORDS_FILE, read_manifest
from kvctl.transfer.restore import Restorer
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import InvalidRequestError

_ARCHIVE_NAME = r"(?i).*\.(zip|7z|tgz|tar(\.\w+)?)"


@command("restore", needs=BuiltinOnly("backups"), ignore_broken_pipe=True)
def restore(
    run: Invocation,
    directory: Annotated[Path, "DIR", "Directory that contains the backup."],
    *,
    replace: Annotated[
        bool, "Overwrite existing keys, and delete keys that are not in the backup."
    ] = False,
    at: DcOptions,
) -> ExitCode:
    """Restore a backup into a cluster.

    Stop your writers first. A restore is not atomic, so a concurrent write can be overwritten or
    deleted, or remain as a sibling.

    You can restore into a different cluster with different nodes. The cluster must be empty unless
    you pass --replace. An incomplete backup is rejected before anything is written. If a restore is
    interrupted, run it again with --replace.

    Siblings and vector clocks are preserved, so `kvctl dump` prints the same records for the
    original and the restored cluster. The exception is a key that was previously written in the
    target cluster: its restored vector clock builds on the clock that the key already had there.

    Counters and sets keep their type and value. A linearizable key gets a new revision. It cannot
    hold a set or siblings, and holds a counter's total as an integer.

    Values keep their expiry times. A record that has expired since the backup is skipped and
    counted, and --replace deletes its key.

    Examples:
      kvctl restore monday
      kvctl -c copy restore monday --replace
    """
    _check_backup_path(run, directory)
    summary, reporter = read_manifest(directory), LoadReporter(run)
    if replace:
        require_named_cluster(run, "restore", str(directory))
    with (
        run.connect_builtin(at) as client,
        Progress("restore", enabled=not run.out.quiet) as progress,
    ):
        backpressure = backpressure_for(run, client)
        restorer = Restorer(client, reporter.on_rejection, backpressure)
        with reporter.summarizing(restorer):
            restorer.restore(directory, replace=replace, on_line=progress.advance)
    if code := load_exit_code(restorer.tally):
        if replace:
            run.out.note("no keys were deleted, because not every record is known to be stored")
        return code
    made_at = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(summary.made_at_s))
    run.out.note(f"restored the backup of cluster {summary.cluster!r} taken at {made_at}")
    return ExitCode.DONE


def _check_backup_path(run: Invocation, directory: Path) -> None:
    """Raise `InvalidRequestError` if the path is not a directory, or is one level too high."""
    load = run.suggest("load", str(directory))
    hint: Hint = Advice("specify a backup directory, or run {} to import a file of records", load)
    if directory.name in (RECORDS_FILE, MANIFEST_FILE):
        restore_command = run.suggest("restore", str(directory.parent))
        hint = Advice("run {} to restore the backup that contains this file", restore_command)
    elif re.fullmatch(_ARCHIVE_NAME, directory.name):
        hint = f"extract the archive, then restore the directory that contains {MANIFEST_FILE}"
    if is_missing(directory):
        if "-" in run.raw_values("directory"):
            raise InvalidRequestError("a backup cannot be read from standard input", hint=hint)
        raise InvalidRequestError(
            f"{directory} does not exist",
            hint=Advice("specify a directory that {} created", ("backup",)),
        )
    check_directory_path(directory, hint)
    if not is_missing(directory / MANIFEST_FILE):
        return
    if inner := sorted(path.parent for path in directory.glob(f"*/{MANIFEST_FILE}")):
        command = run.suggest("restore", str(inner[0]))
        raise InvalidRequestError(
            f"{directory} does not contain a complete backup: {MANIFEST_FILE} is missing",
            hint=Advice("specify the subdirectory that has one, as in {}", command),
        )
