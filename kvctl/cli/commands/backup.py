"""`kvctl backup`: copy all records of a cluster to a directory."""

from pathlib import Path
from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, check_directory_path, complete_from
from kvctl.cli.registration import command, validates
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.terminal.output import Table
from kvctl.terminal.progress import Progress
from kvctl.transfer.backup import overlapping_read_quorum, require_no_backup, write_backup
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.client_messages import FailureCause


@command("backup", needs=BuiltinOnly("backups"))
def backup(
    run: Invocation,
    directory: Annotated[Path, "DIR", "Backup directory; created if it does not exist."],
    *,
    r: Annotated[
        Quorum | None,
        *("-r", "-R", "N"),
        "Read quorum: a number of replicas, or `one`, `quorum` or `all` (default: large enough to "
        "see every acknowledged write).",
        complete_from(QUORUM_NAMES),
    ] = None,
    at: DcOptions,
) -> None:
    """Back up all records, including siblings, to a directory.

    The cluster keeps serving requests. The backup contains every write that was acknowledged before
    the command started, and fails if unreachable nodes may hold the only copies of one. To back up
    what is reachable instead, pass -r or --level. A backup is not a point-in-time snapshot: each
    key is read at a different moment.

    Only the data is saved. To hand out a cluster with its hints, faults and dead nodes, see
    `kvctl help assignments`.

    Examples:
      kvctl backup monday
      kvctl backup /mnt/kv-$(date +%F) --timeout 1m
    """
    check_directory_path(directory, "specify a directory; it is created if it does not exist")
    require_no_backup(directory)
    cluster, config = run.builtin().open()
    with (
        run.connect_builtin(at, r=r) as client,
        Progress("backup", enabled=not run.out.quiet) as progress,
    ):
        complete = r is None and at.level is None
        if complete:
            r = overlapping_read_quorum(config.quorum)
        try:
            document = write_backup(
                client, cluster.name, directory, r=r, complete=complete, on_key=progress.advance
            )
        except UnavailableError as error:
            if error.cause == FailureCause.SCAN_INCOMPLETE:
                lower = f"add `-r {r}` to back up without those writes"
                error.advice = Advice.join(error.advice, lower, separator=", or ")
            raise
    counts = (document.keys, document.siblings, document.bytes)
    row = (str(directory), *map(run.out.format_count, counts))
    run.out.action_result(document, Table(("BACKUP", ">KEYS", ">WITH SIBLINGS", ">BYTES"), [row]))


@validates(backup)
def _validate(run: Invocation) -> None:
    if "-" in run.raw_values("directory"):
        raise InvalidRequestError(
            "a backup is a directory, so it cannot be written to standard output",
            hint=Advice("run {} to print all records, or specify a directory", ("dump",)),
        )
