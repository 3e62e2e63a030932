"""`kvctl reset`: undo every fault between tests, and optionally erase the data."""

from typing import Annotated

from kvctl.cli.confirm import require_named_cluster
from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl.engine.restore_health import recover
from kvctl.engine.roles import ClusterControl
from kvctl.engine.up_options import UpOptions
from kvctl.schemas.faults import ResetDocument


@command("reset", needs=ClusterControl, ignore_broken_pipe=True)
def reset(run: Invocation, *, purge: Annotated[bool, "Also erase all data."] = False) -> None:
    """Heal all faults and start all nodes; --purge erases the data.

    Returns once the nodes are ready, can reach each other and use the correct time. Members,
    settings and gateway ports stay as they are.

    With --purge, keys, tombstones, revisions, hints and node logs are erased, and requests that a
    fault was delaying are discarded. On Cassandra, every table is truncated. To erase a cluster
    other than `default`, name it with -c or KVCTL_CLUSTER.

    Examples:
      kvctl reset             recover from an experiment, and keep the data
      kvctl reset --purge     give the next test an empty cluster
    """
    if purge:
        require_named_cluster(run, "reset")
    engine = ClusterControl.of(run.engine)
    nodes = engine.config.names  # Fail here if the cluster does not exist.
    if purge:
        engine.reset(UpOptions(), None)
        report = engine.up(UpOptions())  # Only `up` returns the warnings.
    else:
        report = recover(engine, timeout_s=run.wait_timeout_s)
    for warning in report.warnings:
        run.out.warn(warning)
    if run.out.is_json:
        run.out.json_line(ResetDocument(engine.name, nodes, purge))
    data = "erased" if purge else "kept"
    run.out.note_if_table(f"cluster {engine.name!r} is ready, with no faults; its data was {data}")
