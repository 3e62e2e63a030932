"""Tests for `kvctl check` and its pytest fixture against real processes."""

import json
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.extensions.check import Guarantee, History, Result, Verdict
from kvctl.extensions.targets.fault_schedule import DiskFault, FaultKind, PlannedFault
from kvctl.extensions.targets.native_faults import fault_lifecycle
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command
from tests.cluster.command_process import start_kvctl
from tests.support.waiting import wait_until

TIMEOUT_S = 120


@pytest.fixture(autouse=True)
def without_reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable HTML reports, which take seconds each. The manual's examples render one."""
    (tmp_path / "sitecustomize.py").write_text('import sys\nsys.modules["matplotlib"] = None\n')
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setitem(sys.modules, "matplotlib", None)


def test_run_artifacts_agree_with_the_verdict(
    three_nodes: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This test uses an existing cluster.

    The README's example covers a check that creates its own cluster and kills nodes.
    """
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    kvctl, run = Command(monkeypatch), str(tmp_path / "run")
    options = ("--time", "2s", "--rate", "200", "--faults", "partition", "--seed", "5", "--edn")
    outcome = kvctl("check", "set", "-c", three_nodes.name, *options, "--out", run, "-o", "json")
    verdict = outcome.document
    assert (verdict["verdict"], outcome.code) == ("valid", 0), verdict["why"]
    assert verdict["operations"]["ok"] > 50
    assert {entry["kind"]: entry["hits"] > 0 for entry in verdict["faults"]} == {"partition": True}
    again = kvctl("check", "--analyse", run, "-o", "json")
    assert (again.document, again.code) == (verdict, 0)
    lines = map(json.loads, (tmp_path / "run" / "history.jsonl").read_text().splitlines())
    last_reader = 8  # This process reads single replicas.
    replicas = [
        entry["replicas"]
        for entry in lines
        if entry["type"] == "ok" and entry["process"] != last_reader
    ]
    assert {len(nodes) for nodes in replicas} <= {2, 3}, "R and W are 2, N is 3"
    written = str(tmp_path / "run" / "history.edn")
    imported = kvctl("check", "set", "--import", written, "--demand", "recency", "-o", "json")
    assert imported.document["operations"] == verdict["operations"]


@pytest.mark.long
def test_interrupt_stops_the_workload_and_still_prints_a_verdict(tmp_path: Path) -> None:
    history = tmp_path / "run" / "history.jsonl"
    options = ("--nodes", "1", "--faults", "none", "--rate", "400", "--out", str(history.parent))
    process = start_kvctl(tmp_path, "check", "register", *options, "-o", "json")
    # The history is written in blocks, so a nonempty file means that some operations have
    # completed.
    while not (history.exists() and history.stat().st_size):
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(timeout=0.1)
    process.send_signal(signal.SIGINT)
    out, err = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0, err
    assert json.loads(out)["verdict"] == "valid"


@pytest.mark.ci
def test_sigterm_heals_the_partition_and_deletes_the_keys(three_nodes: Cluster) -> None:
    three_nodes.reset()
    options = ("--faults", "partition", "--time", "20s", "--rate", "50", "--seed", "1")
    process = start_kvctl(three_nodes.home, "check", "-c", three_nodes.name, *options)
    wait_until(three_nodes.faults)
    process.terminate()
    process.communicate(timeout=TIMEOUT_S)
    assert (process.returncode, three_nodes.faults()) == (-signal.SIGTERM, ())
    three_nodes.wait("converged")
    assert not list(three_nodes.client().scan("check-"))


@pytest.mark.long
def test_a_running_cluster_is_checked_with_c_and_left_running(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = ("--time", "500ms", "--rate", "200", "-c", three_nodes.name)
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    outcome = Command(monkeypatch)("check", "counter", *options, "-o", "json")
    assert (outcome.document["verdict"], outcome.document["faults"], outcome.code) == (
        "valid",
        [],
        0,
    )
    assert three_nodes.status().healthy


@pytest.mark.long
def test_cluster_check_method_runs_a_check(three_nodes: Cluster, tmp_path: Path) -> None:
    verdict = three_nodes.check("set", time="300ms", out=str(tmp_path / "run"))
    assert verdict.result is Result.VALID
    assert (tmp_path / "run" / "history.jsonl").stat().st_size > 0
    with pytest.raises(InvalidRequestError, match="unknown fault 'fire'"):
        three_nodes.check(faults="fire")


@pytest.mark.ci
def test_node_recovers_writes_lost_from_the_tail_of_its_disk(three_nodes: Cluster) -> None:
    # After a checkpoint, SQLite reuses the log from its start, so its tail holds no live data.
    # Start with an empty log, and write too little to trigger a checkpoint.
    three_nodes.restart("n2")
    client = three_nodes.client()
    keys = [f"kept{number}" for number in range(30)]
    for key in keys:
        client.put(key, b"x" * 1000, w=3)
    fault = PlannedFault(4, FaultKind.DISK, 0.0, 1.0, ("n2",), disk_fault=DiskFault.TAIL)
    assert [*fault_lifecycle(three_nodes, fault)] == [0, 1]
    three_nodes.wait("converged")
    assert client.status("n2").actor_epoch > 1, "the data loss was not detected"
    for key in keys:
        assert client.get(key, via="n2", r=1).value


@pytest.mark.ci
def test_a_disk_fault_spares_the_only_copy_of_existing_data(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with Cluster(1) as cluster:
        cluster.client().put("precious", b"v")
        cluster.flush()
        [table] = cluster.directory.node("n1").glob("sstables/*.sqlite")
        content = table.read_bytes()
        verdict = cluster.check(faults="disk", time="1s", seed=0)
        assert table.read_bytes() == content
    [fault] = verdict.faults
    assert DiskFault.BIT in fault.what
    assert fault.hits and fault.error in caplog.text


@pytest.mark.ci
def test_the_writes_of_another_client_do_not_prevent_convergence(three_nodes: Cluster) -> None:
    stop = threading.Event()

    def write() -> None:
        with three_nodes.client() as client:
            while not stop.wait(0.01):
                client.put("busy", "v", via="n1")

    # The delay keeps n3 behind, so the Merkle roots are never equal.
    with three_nodes.link("n1>n3", delay="200ms"), ThreadPoolExecutor(1) as threads:
        writer = threads.submit(write)
        try:
            verdict = three_nodes.check(time="1s", demand="convergence")
        finally:
            stop.set()
        writer.result()
    assert verdict.result is Result.VALID, verdict.why


@pytest.mark.ci
def test_cluster_that_fails_to_start_gives_an_unknown_verdict(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(
        'import sys\nif "kvctl_node" in sys.orig_argv:\n    sys.exit("no")\n'
    )
    process = start_kvctl(tmp_path, "check", "--nodes", "1", "--time", "1s")
    out, err = process.communicate(timeout=TIMEOUT_S)
    assert (process.returncode, out) == (7, "")
    assert "the cluster failed to start, so nothing was checked" in err


@pytest.mark.long
def test_fixture_passes_a_correct_store_and_keeps_the_artifacts(
    kvctl_check: Callable[..., Verdict],
    three_nodes: Cluster,
    tmp_path: Path,
    request: pytest.FixtureRequest,
) -> None:
    for _ in range(2):
        verdict = kvctl_check("cart", time="500ms", faults="none", cluster=three_nodes, rate_hz=200)
        assert verdict.result is Result.VALID
    run_dirs = [tmp_path / name for name in ("check-cart-0", "check-cart-0-2")]
    assert all((run_dir / "history.jsonl").stat().st_size for run_dir in run_dirs)
    assert request.node.user_properties == [("kvctl_check", str(run_dir)) for run_dir in run_dirs]
    assert "record_property" not in request.fixturenames, "it warns with JUnit reports"


@pytest.mark.long
def test_fixture_fails_with_the_start_of_the_report_on_a_violation(
    kvctl_check: Callable[..., Verdict], three_nodes: Cluster
) -> None:
    with pytest.raises(
        pytest.fail.Exception, match=r"^invalid: linearizability was violated: these"
    ):
        kvctl_check(
            "siblings",
            time="1s",
            faults="none",
            cluster=three_nodes,
            rate_hz=200,
            keys=1,
            demand="linearizability",
        )


@pytest.mark.ci
def test_pause_fault_ends_even_if_one_of_its_nodes_was_killed(
    three_nodes: Cluster,
) -> None:
    """Faults can overlap: disk faults always target the same node, even while it is paused."""
    three_nodes.reset()
    lifecycle = fault_lifecycle(
        three_nodes, PlannedFault(0, FaultKind.PAUSE, 0.0, 1.0, ("n1", "n2"))
    )
    next(lifecycle)
    three_nodes.kill("n1")
    assert next(lifecycle) == 2
    assert three_nodes.status().node("n2").state != "paused"
    three_nodes.start("n1")


@pytest.mark.long
def test_linearizable_check_uses_the_prefix_of_the_cluster(
    kvctl_check: Callable[..., Verdict], tmp_path: Path
) -> None:
    with Cluster(nodes=2, linearizable=["lock:"]) as cluster:
        verdict = kvctl_check(linearizable=True, time="1s", faults="none", cluster=cluster)
        assert not list(cluster.client().scan(""))
    assert Guarantee.LINEARIZABILITY in verdict.promised
    operations = History.read(tmp_path / "check-cas-0" / "history.jsonl").operations
    assert all(op.key.startswith("lock:") for op in operations)
    swaps = [op for op in operations if op.f == "cas"]
    assert {(op.outcome, op.found is None) for op in swaps} >= {("ok", True), ("fail", False)}


def test_linearizable_check_rejects_a_cluster_without_such_keys(three_nodes: Cluster) -> None:
    with pytest.raises(InvalidRequestError, match="has no linearizable keys"):
        three_nodes.check(linearizable=True)


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("workload", ["crdt-counter", "crdt-set"])
def test_convergent_types_pass_their_checks(three_nodes: Cluster, workload: str) -> None:
    verdict = three_nodes.check(workload, time="500ms")
    assert verdict.result is Result.VALID, verdict.why
    assert not list(three_nodes.client().scan("check-"))
