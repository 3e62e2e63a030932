"""The code that is worth mutating, and the tests to run for it.

A mutant does not reach a subprocess, so these tests run that code in their own process.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class Scope(NamedTuple):
    code: list[Path]
    tests: list[str]
    is_offline: bool = False
    """Whether the tests may connect only to their own process (see `offline`)."""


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
_NODE_TESTS = [
    "tests/contracts/test_consent.py",
    "tests/contracts/test_record_transfer.py",
    "tests/scenarios",
    "tests/simulation/consensus",
    "tests/simulation/test_simulation_seeds.py::test_seed_violates_no_invariant",
    "tests/unit/transfer/test_backup.py",
    *(f"tests/unit/node/{name}" for name in ("causality", "consensus", "core", "replication")),
]

_CLIENT_CODE = (
    "check/analyze.py",
    "check/checkers",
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
    "client/batch.py",
    "client/detours.py",
    "client/dispatch.py",
    "client/hedging.py",
    "client/outcome.py",
    "client/request.py",
    "client/resolution.py",
    "client/slow_nodes.py",
    "client/write_fences.py",
    "cluster/lost_found/decisions.py",
    "dashboard/actions/key_commands.py",
    "dashboard/actions/key_requests.py",
    "dashboard/key_browser/typed_edits.py",
    "errors.py",
    "gateway/http/preconditions.py",
    "gateway/http/routes.py",
    "gateway/redis/atomic_commands.py",
    "gateway/redis/block_commit.py",
    "gateway/redis/key_commands.py",
    "gateway/redis/read_modify_write.py",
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
_CLIENT_TESTS = [
    *(
        f"tests/cli/commands/test_cli_{name}.py"
        for name in ("batch", "check", "data", "scripting", "several_keys", "writes")
    ),
    *(
        f"tests/cli/commands/test_cli_{name}.py"
        for name in ("csv", "foreign_records", "load_dry_run", "load_records", "transfer")
    ),
    *(
        f"tests/scenarios/requests/test_{name}.py"
        for name in ("backups", "client_batches", "large_reads", "sleep", "suspended_client")
    ),
    *(f"tests/scenarios/requests/test_{name}.py" for name in ("backpressure", "bulk_outages")),
    "tests/scenarios/requests/test_slow_nodes.py",
    *(f"tests/unit/{name}" for name in ("check", "client", "gateway", "transfer")),
    "tests/cli/options",
    "tests/dashboard/actions/test_data_actions.py",
    "tests/unit/cluster/test_lost_found_decisions.py",
    "tests/unit/stores/test_load_verify.py",
    "tests/unit/test_errors.py",
]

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
_STORES_TEST_NAMES = (
    *("cassandra", "cassandra_connecting", "cassandra_settings", "etcd_requests", "opening"),
    *("redis", "redis_connecting", "redis_discovery", "rejections", "tls"),
)
_STORES_TESTS = [
    "tests/unit/text/test_store_url.py",
    *(f"tests/unit/stores/test_{name}.py" for name in _STORES_TEST_NAMES),
    *(f"tests/cli/commands/test_cli_{name}.py" for name in ("cassandra_url", "passwords")),
]

_MEMBERSHIP_CODE = [
    path
    for path in sorted(Path("kvctl/cluster/membership").glob("*.py"))
    if path.name != "local_deployment.py"
]
"""The decisions behind `kvctl node`, without the module that starts and stops real processes."""
_MEMBERSHIP_TESTS = [
    *(
        f"tests/scenarios/membership/test_{name}.py"
        for name in ("blocked_nodes", "node_commands", "splits")
    ),
    "tests/simulation/test_interrupted_commands.py",
    "tests/unit/cluster/membership",
]

_DASHBOARD_CODE = ("dashboard/key_reports.py", "dashboard/model", "dashboard/pages")
"""The code that decides what the dashboard shows, and which rows an action applies to."""
_DASHBOARD_TESTS = [
    "tests/dashboard/actions",
    "tests/dashboard/pages",
    "tests/dashboard/test_dashboard_screens.py",
    "tests/simulation/dashboard",
    "tests/simulation/test_repair_progress.py",
    "tests/unit/analysis/cluster_view/test_connectivity.py",
    "tests/unit/dashboard/model",
    "tests/unit/dashboard/pages",
    "tests/unit/dashboard/test_key_reports.py",
]

_GUARD_CODE = (
    "redis/earlier_threads.py",
    "runtime/delegation.py",
    "runtime/finalizers.py",
    "runtime/network_guard.py",
)
"""The code that keeps a simulated test from changing the data on a real Redis server."""
_GUARD_TESTS = [
    f"tests/unit/simtest/runtime/test_{name}.py"
    for name in ("delegation", "finalizers", "network_guard")
]

SCOPES = {
    "node": Scope(
        [*(Path("node/kvctl_node", name) for name in _NODE_CODE), *_BACKUP_CODE],
        _NODE_TESTS,
    ),
    "client": Scope([Path("kvctl", name) for name in _CLIENT_CODE], _CLIENT_TESTS),
    "dashboard": Scope(
        [Path("kvctl", name) for name in _DASHBOARD_CODE], _DASHBOARD_TESTS, is_offline=True
    ),
    "stores": Scope(
        [Path("kvctl/text/store_url.py"), *(Path("kvctl/stores", name) for name in _STORES_CODE)],
        _STORES_TESTS,
        is_offline=True,
    ),
    "guesses": Scope(
        [Path("kvctl/cli/guesses")],
        [f"tests/cli/framework/test_cli_{name}.py" for name in ("guesses", "guess_rules", "usage")],
        is_offline=True,
    ),
    "membership": Scope(_MEMBERSHIP_CODE, _MEMBERSHIP_TESTS, is_offline=True),
    "simulate-guards": Scope(
        [Path("kvctl/simtest", name) for name in _GUARD_CODE], _GUARD_TESTS, is_offline=True
    ),
}


def modules(paths: Iterable[Path]) -> list[Path]:
    """Return the modules at or below the paths."""
    found = (path.rglob("*.py") if path.is_dir() else [path] for path in paths)
    return sorted({module for below in found for module in below})


def _remaining(root: str, packages: str) -> list[Path]:
    """Return the modules of these packages that no scope has yet, which includes any new one."""
    taken = set(modules(path for scope in SCOPES.values() for path in scope.code))
    candidates = modules(Path(root, name) for name in packages.split())
    return [module for module in candidates if module not in taken]


SCOPES["node-rest"] = Scope(
    _remaining(
        "node/kvctl_node",
        "causality consensus coordinator core membership replication ring storage topology",
    ),
    [
        "tests/contracts",
        "tests/scenarios",
        "tests/simulation/consensus",
        "tests/simulation/test_simulation_seeds.py::test_seed_violates_no_invariant",
        "tests/unit/node",
    ],
    is_offline=True,
)
SCOPES["client-rest"] = Scope(
    _remaining("kvctl", "check client gateway transfer"), _CLIENT_TESTS, is_offline=True
)

_PROCESSES = "It starts processes or runs in them, and mutants do not reach a subprocess."
_DECLARATIONS = "It mostly declares types, names and tables, which mypy and snapshots check."
_PRESENTATION = "It lays out or words results, so most mutants would change only the wording."
_SIMULATED = "It acts only on a simulated cluster, so a bug cannot lose a user's data."
_PLUMBING = "It passes arguments on to code that is in a scope, or that runs in another process."
EXCLUDED = {
    _PROCESSES: (
        *("node/kvctl_node/runtime", "node/kvctl_node/launcher.py", "node/kvctl_node/server.py"),
        *("node/kvctl_node/__main__.py", "kvctl/__main__.py", "kvctl/deferred.py"),
        *("kvctl/autoscaler", "kvctl/bench", "kvctl/cassandra", "kvctl/cluster", "kvctl/demos"),
        *("kvctl/harness", "kvctl/processes", "kvctl/pytest_plugin", "kvctl/tcp_faults"),
    ),
    _DECLARATIONS: (
        *("node/kvctl_node/__init__.py", "node/kvctl_node/_compat", "node/kvctl_node/errors.py"),
        *("node/kvctl_node/ports", "node/kvctl_node/protocol"),
        *("kvctl/__init__.py", "kvctl/_compat", "kvctl/engine", "kvctl/schemas"),
    ),
    _PRESENTATION: (
        *("kvctl/analysis", "kvctl/dashboard", "kvctl/manual", "kvctl/metrics"),
        *("kvctl/terminal", "kvctl/text"),
    ),
    _SIMULATED: ("kvctl/lab", "kvctl/sim", "kvctl/simtest"),
    _PLUMBING: ("kvctl/api.py", "kvctl/cli"),
    "It validates settings, and most mutants would only move an arbitrary limit.": (
        "node/kvctl_node/config",
    ),
    "A mutant could turn a temporary path into that of a real cluster, and delete it.": (
        "kvctl/paths",
    ),
    "Its requests are tested against real servers, in the `long` tier.": ("kvctl/stores",),
}
"""The packages and modules that are not mutated, by reason, except for their parts in a scope."""
