"""Named sets of modules for `--scope`."""

from pathlib import Path

from tests.mutation.functions import modules

_NODE_CODE = (
    "causality/backup_restore.py",
    "consensus/paxos.py",
    "consensus/topology_agreement.py",
    "coordinator/linearizable/proposer.py",
    "coordinator/linearizable/responses.py",
    "replication/anti_entropy/watermark_adoption.py",
    "replication/bootstrap/verdicts.py",
    "replication/bootstrap/witness.py",
    "replication/bootstrap/stale_disk_check.py",
    "replication/bootstrap/witness_roster.py",
    "replication/bootstrap/streaming_tracker.py",
    "replication/clock_gc.py",
    "replication/handoff",
    "replication/replica/acceptor.py",
    "replication/replica/authority.py",
    "replication/replica/promises.py",
    "replication/replica/range_losses.py",
    "replication/replica/backdating.py",
    "replication/replica/gc_marks.py",
    "replication/replica/unverified_keys.py",
    "replication/replica/voting_rights.py",
    "replication/tombstone_gc.py",
)
"""The code that deletes data or counts toward a quorum."""
_BACKUP_CODE = [Path("kvctl/transfer", name) for name in ("backup.py", "restore.py")]

_CLIENT_CODE = (
    "cli/commands/backup.py",
    "cli/commands/restore.py",
    "cli/commands/conflicts.py",
    "cli/commands/resolve.py",
    "cli/commands/delete_prefix.py",
    "cli/commands/delete_several.py",
    "cli/commands/batch.py",
    "cli/commands/batch_line.py",
    "cli/commands/get.py",
    "cli/commands/get_wait.py",
    "cli/commands/incr.py",
    "cli/commands/load.py",
    "cli/commands/dump.py",
    "cli/commands/put.py",
    "cli/commands/delete.py",
    "cli/commands/sets.py",
    "cli/confirm.py",
    "client/attempts.py",
    "client/batch.py",
    "client/detours.py",
    "client/dispatch.py",
    "client/hedging.py",
    "client/outcome.py",
    "client/rejections.py",
    "client/request.py",
    "client/request_states.py",
    "client/resolution.py",
    "client/slow_nodes.py",
    "client/write_order.py",
    "cluster/lost_found/decisions.py",
    "dashboard/actions/key_commands.py",
    "dashboard/actions/key_requests.py",
    "dashboard/key_browser/typed_edits.py",
    "errors.py",
    "extensions/check/analyze.py",
    "extensions/check/checkers",
    "extensions/gateways/http/preconditions.py",
    "extensions/gateways/http/routes.py",
    "extensions/gateways/redis/atomic_commands.py",
    "extensions/gateways/redis/block_commit.py",
    "extensions/gateways/redis/key_commands.py",
    "extensions/gateways/redis/read_modify_write.py",
    "transfer/writes/backpressure.py",
    "transfer/backup.py",
    "transfer/writes/bulk_delete.py",
    "transfer/writes/load_tally.py",
    "transfer/writes/loader.py",
    "transfer/writes/outage.py",
    "transfer/writes/record_queue.py",
    "transfer/writes/record_writer.py",
    "transfer/writes/record_writes.py",
    "transfer/writes/unknown_attempt.py",
    "transfer/writes/usable_nodes.py",
    "transfer/restore.py",
)
"""The code that writes or deletes data, retries a request, or decides an exit code or a verdict."""

_STORES_CODE = (
    "cassandra/auth.py",
    "cassandra/connect_errors.py",
    "cassandra/connection.py",
    "cassandra/driver_cluster.py",
    "cassandra/levels.py",
    "connect_errors.py",
    "etcd.py",
    "redis_clients.py",
    "redis_discovery.py",
    "redis_errors.py",
    "registry.py",
    "tls.py",
)
"""The code that turns a URL, options and credentials into a connection to another store."""

_DASHBOARD_CODE = ("dashboard/key_reports.py", "dashboard/model", "dashboard/pages")
"""The code that decides what the dashboard shows, and which rows an action applies to."""

_GUARD_CODE = (
    "redis/earlier_threads.py",
    "runtime/delegation.py",
    "runtime/finalizers.py",
    "runtime/network_guard.py",
)
"""The code that keeps a simulated test from changing the data on a real Redis server."""

SCOPES = {
    "node": [*(Path("node/kvctl_node", name) for name in _NODE_CODE), *_BACKUP_CODE],
    "client": [Path("kvctl", name) for name in _CLIENT_CODE],
    "dashboard": [Path("kvctl", name) for name in _DASHBOARD_CODE],
    "stores": [
        Path("kvctl/text/store_url.py"),
        *(Path("kvctl/extensions/targets", name) for name in _STORES_CODE),
    ],
    "guesses": [Path("kvctl/cli/guesses")],
    "membership": [Path("kvctl/cluster/membership")],
    "simulate-guards": [Path("kvctl/extensions/simulate", name) for name in _GUARD_CODE],
}


def _remaining(root: str, packages: str) -> list[Path]:
    """Return the modules of these packages that no scope has yet, which includes any new one."""
    taken = set(modules(path for code in SCOPES.values() for path in code))
    candidates = modules(Path(root, name) for name in packages.split())
    return [module for module in candidates if module not in taken]


SCOPES["node-rest"] = _remaining(
    "node/kvctl_node",
    "causality consensus coordinator core membership replication ring storage topology",
)
SCOPES["client-rest"] = _remaining(
    "kvctl", "client extensions/check extensions/gateways gateway transfer"
)
