"""Tests for the output of `kvctl bench` on a terminal and in a pipe."""

import json
from unittest.mock import MagicMock, Mock

import jsonschema
import pytest
from msgspec.structs import replace

from kvctl.bench import read_back
from kvctl.bench.meter import Measurement
from kvctl.bench.run_lock import marked_as_running
from kvctl.bench.runner import BenchReport, aggregate
from kvctl.bench.workload import WorkloadOptions, key_checksum
from kvctl.cli.commands import bench
from kvctl.cli.commands.schema import build_schema
from kvctl.paths import ClusterDirectory
from kvctl.processes.client_load import parse_rows
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.cli.cli_run import Command
from tests.support.simulated_store import SimulatedStore
from tests.unit.extensions.check_runner.memory_target import MemoryStore, MemoryTarget


@pytest.mark.parametrize(
    ("removed", "sentence"), [(0, "no benchmark keys to delete"), (2, "deleted 2 benchmark keys")]
)
def test_cleanup_prints_a_sentence_on_a_terminal(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, removed: int, sentence: str
) -> None:
    monkeypatch.setattr(bench, "connect", MagicMock())
    monkeypatch.setattr(bench, "remove_keys", Mock(return_value=removed))
    outcome = kvctl("bench", "--cleanup", terminal=True)
    assert (outcome.text, outcome.stderr) == ("", f"{sentence}\n")
    assert kvctl("bench", "--cleanup", "-q", terminal=True).stderr == ""
    assert int(kvctl("bench", "--cleanup").text) == removed
    assert kvctl("bench", "--cleanup", "-o", "json", terminal=True).document == {"removed": removed}


def report_with(monkeypatch: pytest.MonkeyPatch, **fields: object) -> BenchReport:
    """Make the command print a report with these fields, without running a benchmark."""
    report = replace(aggregate(WorkloadOptions(), [Measurement()]), **fields)
    monkeypatch.setattr(bench, "connect", MagicMock())
    monkeypatch.setattr(bench, "predict_older_keys", Mock(return_value=None))
    monkeypatch.setattr(bench, "_lacks_overlap", Mock(return_value=False))
    monkeypatch.setattr(bench, "run_bench", Mock(return_value=report))
    return report


def test_metrics_are_plain_numbers_in_a_pipe(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    report_with(monkeypatch, ops=1200, ops_per_s=2400.4, p99_ms=999.7)
    metrics = dict(line.split() for line in kvctl("bench").text.splitlines())
    assert [metrics[name] for name in ("ops", "ops_per_s", "p99_ms")] == ["1200", "2400", "1000"]
    assert "1,200" in kvctl("bench", terminal=True).text


@pytest.mark.parametrize(
    ("options", "keys"),
    [
        ("--rate 5", "10,000"),
        ("--rate 5 --clients 2 --workload mixed --put blind", "20,000"),
        ("--rate 5 --put blind", ""),
        ("--rate 5 --keys 4", ""),
        ("--keys 99", ""),
    ],
)
def test_a_preload_that_exceeds_the_rate_is_announced(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, options: str, keys: str
) -> None:
    report_with(monkeypatch)
    stderr = kvctl("bench", *options.split()).stderr
    assert (f"{keys} keys at full speed" in stderr) == ("--keys" in stderr) == bool(keys)


@pytest.mark.parametrize(
    ("fields", "code", "warning"),
    [
        ({"lost": 2}, 1, "2 keys lost"),
        ({"lost": 2, "cleanup_error": "too few"}, 1, "too few"),
        ({"cleanup_error": "too few"}, 0, "may still be in the store: too few"),
        ({"unchecked": 3, "unchecked_reason": "n3 is down"}, 7, "could not check 3 keys: n3 is"),
        ({"unchecked": 3, "errors": 1}, 1, "could not check 3 keys"),
        ({"unchecked": 3, "unreadable": 1}, 1, "could not check 3 keys"),
        ({"wrong": 2, "errors": 2}, 1, "warning: 2 wrong responses"),
        ({"missed": 9}, 0, "9 scheduled requests"),
    ],
)
def test_lost_and_unchecked_keys_are_reported_apart_from_errors(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, fields: dict, code: int, warning: str
) -> None:
    report = report_with(monkeypatch, **fields)
    outcome = kvctl("bench", "--verify", "-o", "json")
    assert (outcome.code, json.loads(outcome.stdout)) == (code, report.to_json())
    assert warning in outcome.stderr


@pytest.mark.parametrize(("sending_s", "warns"), [(3.0, False), (3.8, True)])
def test_slow_responses_alone_do_not_mean_that_the_rate_was_missed(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, sending_s: float, warns: bool
) -> None:
    measured = Measurement(ops=60, seconds=3.8, sending_s=sending_s)
    report = aggregate(WorkloadOptions(workload="get", rate=20), [measured])
    monkeypatch.setattr(bench, "run_bench", Mock(return_value=report))
    outcome = kvctl("bench", "--target", "redis://localhost", "--rate", "20", "--time", "3s")
    assert (outcome.code, "reached only 16" in outcome.stderr) == (0, warns)


def test_clients_that_together_reach_the_rate_cause_no_warning(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    clients = [Measurement(ops=30, seconds=3, sending_s=3)] * 2
    report = aggregate(WorkloadOptions(workload="get", rate=10), clients)
    monkeypatch.setattr(bench, "run_bench", Mock(return_value=report))
    for rate, warns in (("20", False), ("40", True)):
        outcome = kvctl("bench", "--target", "redis://localhost", "--rate", rate, "--clients", "2")
        assert ("reached only 20" in outcome.stderr) == warns


@pytest.mark.slow
@pytest.mark.parametrize(("r", "code"), [("1", 0), ("quorum", 0), ("all", 1)])
def test_the_read_quorum_applies_to_one_run(
    kvctl: Command, simulated: SimulatedStore, r: str, code: int
) -> None:
    simulated.stop("n3")
    options = f"--workload get --keys 4 --time 20ms -r {r} -o json"
    outcome = kvctl("bench", *options.split())
    assert (outcome.code, outcome.document["rejected"] > 0) == (code, bool(code))
    assert simulated.client.describe().quorum == QuorumConfig(3, 2, 2)


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ("-r 4", "between 1 and N=3"),
        ("-w 4 --clients 2", "between 1 and N=3"),
        ("-w 1 --level local", "--level cannot be combined"),
        ("-r 3 --workload incr", "-r cannot be used"),
    ],
)
def test_unusable_quorums_are_rejected_before_any_write(
    kvctl: Command, simulated: SimulatedStore, options: str, problem: str
) -> None:
    outcome = kvctl("bench", *options.split())
    assert (outcome.code, problem in outcome.stderr, simulated.stored_keys()) == (2, True, [])


@pytest.mark.parametrize(("options", "code"), [("-r 1", 2), ("-w one", 2), ("-r 2", 0)])
def test_linearizable_keys_need_a_majority(
    kvctl: Command,
    simulated: SimulatedStore,
    monkeypatch: pytest.MonkeyPatch,
    options: str,
    code: int,
) -> None:
    report_with(monkeypatch)
    monkeypatch.setattr(bench, "KEY_PREFIX", "lock/")
    assert kvctl("bench", *options.split()).code == code


def test_an_interrupted_run_prints_its_results_and_the_cleanup_command(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    report = report_with(monkeypatch, ops=7, interrupted=True, run_id=0x2A)
    outcome = kvctl("bench", "--target", "redis://store:1", "-o", "json")
    assert (outcome.code, outcome.document) == (130, report.to_json())
    assert "`kvctl bench --cleanup --run-id 2a --target redis://store:1" in outcome.stderr


@pytest.mark.ci
@pytest.mark.parametrize(
    ("lost_suffix", "r", "expected"),
    [("/none", 3, (0, 0, 0)), ("/3", 3, (1, 1, 0)), ("/3", 1, (7, 0, 1))],
    ids=["stored", "lost", "perhaps on another replica"],
)
def test_verify_calls_a_key_of_an_external_store_lost_only_after_reading_all_replicas(
    kvctl: Command,
    monkeypatch: pytest.MonkeyPatch,
    lost_suffix: str,
    r: int,
    expected: tuple[int, int, int],
) -> None:
    target, write = MemoryTarget(), MemoryStore.write
    target.quorum = QuorumConfig(3, r, 1, "strict")

    def lossy_write(store: MemoryStore, key: str, value: bytes | None) -> None:
        if not key.endswith(lost_suffix):
            write(store, key, value)

    monkeypatch.setattr(MemoryStore, "write", lossy_write)
    monkeypatch.setattr("kvctl.extensions.targets.registry.open_url", lambda *_: target)
    monkeypatch.setattr(read_back, "RECOVERY_S_MAX", 0)
    options = "--target redis://store:1 --verify --time 10ms --keys 8 -o json"
    outcome = kvctl("bench", *options.split())
    assert (outcome.code, outcome.document["lost"], outcome.document["unchecked"]) == expected
    assert target.versions
    assert not any(any(versions.values()) for versions in target.versions.values())


@pytest.fixture
def short_run(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the arguments for a benchmark of an external store that is in memory."""
    monkeypatch.setattr("kvctl.extensions.targets.registry.open_url", lambda *_: MemoryTarget())
    return ["bench", "--target=redis://store:1", "--time=10ms", "--keys=4"]


def test_intervals_are_printed_once_in_each_format(kvctl: Command, short_run: list[str]) -> None:
    command = [*short_run, "--interval=1h"]
    row, summary = kvctl(*command, "-o", "jsonl").lines
    jsonschema.validate(row, build_schema("bench-interval"))
    assert summary["intervals"] is None
    [listed] = kvctl(*command, "-o", "json").document["intervals"]
    assert listed.keys() == row.keys()
    plain_row, first_metric, *_ = kvctl(*command).text.splitlines()
    assert (plain_row.count("\t"), first_metric) == (7, "workload\tput")
    header, table_row, *_ = kvctl(*command, terminal=True).text.splitlines()
    assert "REJECTED" in header
    assert len(header) == len(table_row) < 80


@pytest.mark.parametrize("interval", ["0s", "1ms", "2d"])
def test_an_interval_out_of_range_is_a_usage_error(
    kvctl: Command, short_run: list[str], interval: str
) -> None:
    assert kvctl(*short_run, "--interval", interval).code == 2


@pytest.mark.parametrize(("error", "code"), [(UnavailableError, 3), (IndeterminateError, 4)])
def test_a_failed_preload_has_the_exit_code_of_its_write(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, short_run: list[str], error: type, code: int
) -> None:
    monkeypatch.setattr("kvctl.bench.bulk_writes.STALL_TIMEOUT_S", 0)
    monkeypatch.setattr(MemoryStore, "write", Mock(side_effect=error("too few")))
    assert kvctl(*short_run).code == code


def test_an_interrupted_cleanup_keeps_the_results(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, short_run: list[str]
) -> None:
    monkeypatch.setattr("kvctl.bench.runner.remove_keys", Mock(side_effect=KeyboardInterrupt))
    outcome = kvctl(*short_run, "--verify", "-o", "json")
    assert (outcome.code, outcome.document["lost"]) == (130, 0)
    assert "--cleanup" in outcome.stderr


@pytest.mark.parametrize(
    ("engine", "target"),
    [(Mock(), "redis://store:1"), (Mock(spec=bench.LocalStore), "")],
    ids=["target", "local Cassandra"],
)
def test_only_the_built_in_engine_gets_the_figures_for_a_dashboard(engine, target: str) -> None:
    run = Mock(engine=engine)
    run.builtin.side_effect = AssertionError("the command asked for the built-in engine")
    with bench._publishing(run, target) as publisher:
        assert publisher is None


def test_cleanup_of_an_external_store_needs_no_cluster(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bench, "connect", MagicMock())
    monkeypatch.setattr(bench, "remove_keys", Mock(return_value=2))
    monkeypatch.setattr(bench, "LoadPublisher", Mock(side_effect=AssertionError("no dashboard")))
    outcome = kvctl("bench", "--cleanup", "--target=redis://store:1")
    assert (outcome.code, int(outcome.text)) == (0, 2)


def test_cleanup_spares_user_data_and_running_benchmarks(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key in ("bench/a1/1/0", "bench/b2/1/0", "bench/c3/1/0"):
        simulated.client.put(key, bytes(4) + key_checksum(key.encode()))
    simulated.client.put("bench/a1/1/1", "the user's own value")
    assert kvctl("bench", "--cleanup", "--run-id", "a1").text == "1\n"
    with marked_as_running(0xB2):
        outcome = kvctl("bench", "--cleanup")
    assert simulated.stored_keys() == ["bench/a1/1/1", "bench/b2/1/0"]
    [warning] = outcome.stderr.splitlines()
    assert "bench/b2/" in warning and "running" in warning


def test_cleanup_connects_to_the_chosen_store(kvctl: Command, short_run: list[str]) -> None:
    assert kvctl("bench", "--cleanup", "--target=redis://store:1") == (0, b"0\n", "")


def test_a_run_gets_its_options_and_publishes_to_the_clusters_log(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, shop: ClusterDirectory
) -> None:
    report_with(monkeypatch)
    assert kvctl("bench", "--clients=2", "--yardstick", "--keep").stderr == ""
    options = bench.run_bench.call_args.kwargs
    assert (options["clients"], options["baseline"], options["keep"]) == (2, True, True)
    assert isinstance(options["publisher"], bench.LoadPublisher)
    *_, last = parse_rows(shop.client_load_path.read_bytes().splitlines())
    assert (last.source, last.is_last) == ("bench", True)


def test_an_unwritable_load_log_causes_only_a_warning(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, shop: ClusterDirectory
) -> None:
    report_with(monkeypatch)
    shop.client_load_path.mkdir(parents=True)
    outcome = kvctl("bench")
    assert outcome.code == 0 and f"cannot write {shop.client_load_path}" in outcome.stderr
    assert kvctl("bench", "--target=redis://store:1").stderr == ""


def test_remarks_about_an_interval_stay_out_of_the_plain_rows(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, short_run: list[str]
) -> None:
    monkeypatch.setattr(bench, "interval_remarks", lambda interval: [f"{interval.wrong} remarks"])
    outcome = kvctl(*short_run, "--interval=1h")
    assert outcome.stderr == "0 remarks\n" and "remarks" not in outcome.text
