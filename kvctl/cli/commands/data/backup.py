"""`backup` and `restore`: all records of a cluster in a directory, and back."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

from kvctl.cli.commands.data.records.outcome import Outcome, exit_code
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import At, refuse_file
from kvctl.cli.parameters import Between
from kvctl.cluster.replicas.records.backups import (
    RECORDS,
    SUMMARY,
    Restorer,
    r_for_all_writes,
    read_summary,
    refuse_backup_in,
    write_backup,
)
from kvctl.errors import ExitCode
from kvctl.output.terminal.output import Table
from kvctl.output.terminal.progress import Progress
from kvctl.output.text.counts import counted
from kvctl.output.text.escaping import command as command_words


@command("backup")
def backup(
    run: Invocation,
    directory: Annotated[Path, "DIR", "Where to; made if it is not there."],
    *,
    r: Annotated[int | None, "-r", "R (default: enough to see every write).", Between(1)] = None,
    at: At,
) -> None:
    """Back up all records, including siblings, to a directory.

    The nodes go on. Each key is as it was at one moment, after this command began: every write that
    was acknowledged before is in it. Different keys may be from different moments.

    Examples:
      kvctl backup monday
      kvctl backup /mnt/kv-$(date +%F) --timeout 1m
    """
    refuse_file(directory, "name a directory; it is made if it is not there.")
    refuse_backup_in(directory)
    cluster, config = run.open_cluster()
    with run.connect(at, r=r) as client, Progress("backup", wanted=not run.out.quiet) as progress:
        if r is None and at.level is None:
            r = r_for_all_writes(config.quorum)
        made = write_backup(client, cluster.name, directory, r=r, on_key=progress.advance)
    row = (str(directory), f"{made.keys:,}", f"{made.siblings:,}", f"{made.bytes:,}")
    run.out.done(made, Table(("BACKUP", ">KEYS", ">WITH SIBLINGS", ">BYTES"), [row]))


@command("restore", goes_on=True)
def restore(
    run: Invocation,
    directory: Annotated[Path, "DIR", "The directory of a backup."],
    *,
    replace: Annotated[bool, "Overwrite what is there; delete keys that the backup lacks."] = False,
    at: At,
) -> ExitCode:
    """Restore a backup into a cluster.

    The cluster may be another one, with other nodes. Unless --replace is given it has to be empty.
    Nothing is changed if the backup is not complete. After an interruption, do it again with
    --replace. Siblings stay siblings, and keep their clocks: dumps of both clusters are equal. Only
    where a key had been written here before, its clock counts on from there.

    Examples:
      kvctl restore monday
      kvctl -c copy restore monday --replace
    """
    way = f"{command_words('kvctl', 'load', str(directory))} loads a file of records."
    way = f"name the directory of a backup; {way}"
    if directory.name in (RECORDS, SUMMARY):
        whole = command_words("kvctl", "restore", str(directory.parent))
        way = f"{whole} restores the backup it is of."
    refuse_file(directory, way)
    summary, outcome = read_summary(directory), Outcome(run)
    with run.connect(at) as client, Progress("restore", wanted=not run.out.quiet) as progress:
        restorer = Restorer(client, outcome.on_refusal)
        with outcome.summed_up(restorer):
            deleted = restorer.restore(directory, replace=replace, on_line=progress.advance)
    if code := exit_code(restorer):
        return code
    if replace:
        run.out.note(f"deleted, as the backup lacks them: {counted(deleted, 'key')}.")
    made_at = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(summary.made_at_s))
    run.out.note(f"this is {summary.cluster} as it was at {made_at}.")
    return ExitCode.DONE
