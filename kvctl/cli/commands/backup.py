"""`kvctl backup` and `restore`: copy all records of a cluster to and from a directory."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

from kvctl.cli.context import Invocation, command
from kvctl.cli.options import At, refuse_file
from kvctl.cli.parameters import Between
from kvctl.cli.render.load_summary import Outcome, exit_code
from kvctl.errors import ExitCode
from kvctl.terminal.output import Table
from kvctl.terminal.progress import Progress
from kvctl.text.escaping import command as shell_join
from kvctl.text.plural import counted
from kvctl.transfer.backup import (
    RECORDS,
    SUMMARY,
    Restorer,
    r_for_all_writes,
    read_summary,
    refuse_backup_in,
    write_backup,
)


@command("backup")
def backup(
    run: Invocation,
    directory: Annotated[Path, "DIR", "Backup directory; created if it does not exist."],
    *,
    r: Annotated[
        int | None,
        "-r",
        "Read quorum (default: large enough to see every acknowledged write).",
        Between(1),
    ] = None,
    at: At,
) -> None:
    """Back up all records, including siblings, to a directory.

    The cluster keeps serving requests. The backup contains every write that was acknowledged before
    the command started. It is not a point-in-time snapshot: each key is read at a different moment.

    Examples:
      kvctl backup monday
      kvctl backup /mnt/kv-$(date +%F) --timeout 1m
    """
    refuse_file(directory, "specify a directory; it is created if it does not exist")
    refuse_backup_in(directory)
    cluster, config = run.open_cluster()
    with run.connect(at, r=r) as client, Progress("backup", wanted=not run.out.quiet) as progress:
        if r is None and at.level is None:
            r = r_for_all_writes(config.quorum)
        document = write_backup(client, cluster.name, directory, r=r, on_key=progress.advance)
    row = (str(directory), f"{document.keys:,}", f"{document.siblings:,}", f"{document.bytes:,}")
    run.out.done(document, Table(("BACKUP", ">KEYS", ">WITH SIBLINGS", ">BYTES"), [row]))


@command("restore", goes_on=True)
def restore(
    run: Invocation,
    directory: Annotated[Path, "DIR", "Directory that contains the backup."],
    *,
    replace: Annotated[
        bool, "Overwrite existing keys, and delete keys that are not in the backup."
    ] = False,
    at: At,
) -> ExitCode:
    """Restore a backup into a cluster.

    You can restore into a different cluster with different nodes. The cluster must be empty unless
    you pass --replace. An incomplete backup is rejected before anything is written. If a restore is
    interrupted, run it again with --replace.

    Siblings and vector clocks are preserved, so both clusters produce the same dump. The exception
    is a key that was previously written in the target cluster: its vector clock continues from the
    existing one.

    Examples:
      kvctl restore monday
      kvctl -c copy restore monday --replace
    """
    load = shell_join("kvctl", "load", str(directory))
    hint = f"specify a backup directory, or run `{load}` to import a file of records"
    if directory.name in (RECORDS, SUMMARY):
        restore_command = shell_join("kvctl", "restore", str(directory.parent))
        hint = f"run `{restore_command}` to restore the backup that contains this file"
    refuse_file(directory, hint)
    summary, reporter = read_summary(directory), Outcome(run)
    with run.connect(at) as client, Progress("restore", wanted=not run.out.quiet) as progress:
        restorer = Restorer(client, reporter.on_refusal)
        with reporter.summed_up(restorer):
            deleted = restorer.restore(directory, replace=replace, on_line=progress.advance)
    if code := exit_code(restorer):
        return code
    if replace:
        run.out.note(f"deleted {counted(deleted, 'key')} not present in the backup")
    made_at = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(summary.made_at_s))
    run.out.note(f"restored the backup of cluster {summary.cluster!r} taken at {made_at}")
    return ExitCode.DONE
