"""Tests for scenarios that run `bench` or a program in the background, on a real cluster."""

import re
import signal
from pathlib import Path
from typing import Any

import psutil
import pytest

from kvctl import Cluster
from kvctl.demos.command_executor import run_in_process
from tests.cluster.command_process import start_kvctl
from tests.cluster.examples.test_program_steps import HANGS, PAGE, assert_nothing_is_left
from tests.support.demos import equals, is_alive, step, write_scenario
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow
BENCH = "bench --rate 100 --keys 20 --verify"
STOP: dict[str, Any] = {"stop": "load"}
WAIT: dict[str, Any] = {"wait": "load"}
ERASE = step("del --prefix bench/")


@pytest.fixture(autouse=True)
def environment(three_nodes: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    monkeypatch.chdir(tmp_path)


def run_json(cluster: Cluster, *command: str) -> Any:
    arguments = [*command, "-c", cluster.name, "-o", "json"]
    return run_in_process(cluster.name, arguments, b"").document(arguments)


def play(cluster: Cluster, *steps: dict[str, Any]) -> Any:
    return run_json(cluster, "run", str(write_scenario(Path(), *steps)))


def bench_keys(cluster: Cluster) -> list[Any]:
    return run_json(cluster, "scan", "bench/")


def script(text: str, **fields: Any) -> dict[str, Any]:
    return step(f"exec -- sh -c '{text}'", **fields)


@pytest.mark.parametrize(
    ("nodes", "verdict"), [("n3", "holds"), pytest.param("n2 n3", "no", marks=pytest.mark.ci)]
)
def test_the_manual_example_tolerates_only_one_failure(
    three_nodes: Cluster, nodes: str, verdict: str
) -> None:
    [example] = re.findall(r"`failover.toml`:\n\n```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)
    example = re.sub(r"at_most = \d+", "at_most = 60000", example)  # The host may be busy.
    Path("failover.toml").write_text(example.replace("kill n3", f"kill {nodes}"))
    result = run_json(three_nodes, "run", "failover.toml")
    assert (result["verdict"], result["cleanup_failures"]) == (verdict, []), result
    assert bench_keys(three_nodes) == []


@pytest.mark.ci
def test_a_stopped_bench_finds_lost_writes(three_nodes: Cluster) -> None:
    load = step(f"{BENCH} --workload get --time 1h", background="load")
    result = play(three_nodes, load, ERASE, STOP | {"check": equals(lost=0)})
    assert (result["verdict"], result["checks"][-1]["found"]) == ("no", 20), result


@pytest.mark.ci
@pytest.mark.parametrize(
    ("steps", "verdict"),
    [
        ([STOP | {"check": equals(lost=0)}], "undecided"),
        ([STOP | {"check": equals(lost=1)}], "no"),
        ([{"sample": "load"}, WAIT | {"exit": 0}], "undecided"),
        ([WAIT | {"check": equals(lost=0)}], "holds"),
    ],
)
def test_a_bench_that_has_ended_can_only_be_waited_for(
    three_nodes: Cluster, steps: list[dict[str, Any]], verdict: str
) -> None:
    load = step(f"{BENCH} --time 0.3s", background="load")
    has_ended = step("scan bench/ -o json", within="1m", require=equals(**{"count([*])": 0}))
    result = play(three_nodes, load, has_ended, *steps)
    assert (result["verdict"], result["steps"]) == (verdict, 3), result


def transcript(cluster: Cluster, *steps: dict[str, Any]) -> str:
    arguments = ["run", str(write_scenario(Path(), *steps)), "-c", cluster.name]
    return run_in_process(cluster.name, arguments, b"").stdout.decode()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("check", "timeout", "fields", "verdict"),
    [
        ({"value": "max_ms", "at_most": 200}, "1m", {}, "no"),
        ({"value": "errors", "equals": 0}, "3s", {}, "no"),
        ({"value": "errors", "equals": 0}, "1m", {"timeout": "0.2s"}, "undecided"),
    ],
)
def test_a_sample_does_not_pass_while_the_cluster_is_frozen(
    three_nodes: Cluster, check: dict[str, Any], timeout: str, fields: dict[str, str], verdict: str
) -> None:
    sample = {"sample": "load", "sleep": "0.5s", "check": [{"claim": "healthy", **check}]}
    load = step(f"{BENCH} --time 1h --timeout {timeout}", background="load")
    steps = load, {"sleep": "0.2s"}, step("pause n1 n2 n3 --for 5s"), sample | fields, STOP
    result = play(three_nodes, *steps)
    assert (result["verdict"], result["steps"]) == (verdict, 4), result


@pytest.mark.ci
def test_a_sample_waits_for_requests_that_then_succeed(three_nodes: Cluster) -> None:
    slow = {"claim": "the pause delayed a request", "value": "max_ms", "at_least": 500}
    result = play(
        three_nodes,
        step(f"{BENCH} --time 1h --timeout 1m", background="load"),
        step("pause n1 n2 n3 --for 1s"),  # A put that has begun fails after the replica timeout.
        {"sample": "load", "sleep": "0.2s", "check": [*equals(wrong=0), slow]},
        STOP,
    )
    assert result["verdict"] == "holds", result


@pytest.mark.ci
@pytest.mark.parametrize(("since", "covers"), [("", 3), ("command", 2), ("step", 1)])
def test_since_excludes_the_earlier_steps_from_a_sample(
    three_nodes: Cluster, since: str, covers: int
) -> None:
    times = [{"claim": name, "value": name, "at_least": 0} for name in ("seconds", "elapsed_s")]
    result = play(
        three_nodes,
        step(f"{BENCH} --time 1h", background="load"),
        {"sleep": "0.3s"},
        script("sleep 0.3"),
        {"sample": "load", "sleep": "0.3s", "since": since, "check": times},
        STOP,
    )
    seconds, elapsed_s = (check["found"] for check in result["checks"])
    assert seconds >= 0.29 * covers
    assert elapsed_s - seconds >= 0.29 * (3 - covers)


@pytest.mark.ci
def test_show_never_hides_lost_writes_or_wrong_responses(three_nodes: Cluster) -> None:
    wrong = [{"claim": "a read misses its key", "value": "wrong", "at_least": 1}]
    text = transcript(
        three_nodes,
        step(f"{BENCH} --workload get --time 1h", background="load"),
        ERASE,
        {"sample": "load", "sleep": "0.2s", "within": "1m", "show": [], "check": wrong},
        STOP | {"exit": 1, "show": ["ops"]},
    )
    sampled, stopped = text.split("stopping `load`")
    assert "HOLDS" in stopped
    assert "20 keys lost" in stopped
    assert all(re.search(r"warning: \d+ responses? wrong", part) for part in (sampled, stopped))


@pytest.mark.ci
def test_a_run_that_ends_early_still_reports_wrong_responses(three_nodes: Cluster) -> None:
    load = step(f"{BENCH} --workload get --time 1h", background="load")
    text = transcript(three_nodes, load, ERASE, script("sleep 1; false"), STOP)
    assert re.search(r"warning: \d+ responses? wrong", text)


@pytest.mark.ci
def test_an_outage_that_lasts_until_the_stop_is_expected_with_exit_1(three_nodes: Cluster) -> None:
    path = write_scenario(
        Path(),
        step("bench --rate 100 --keys 20 --time 1h", background="load"),
        step("kill n2 n3"),
        STOP | {"sleep": "0.5s", "exit": 1},
        cleanup=["start --all"],
    )
    result = run_json(three_nodes, "run", str(path))
    assert (result["verdict"], result["cleanup_failures"]) == ("holds", []), result
    assert bench_keys(three_nodes) == []


def test_a_program_runs_from_its_ready_line_until_it_is_stopped(three_nodes: Cluster) -> None:
    program = 'sleep 0.5; trap "printf done; exit 3" INT; echo up >&2; '
    result = play(
        three_nodes,
        script(program + "while :; do sleep 0.1; done", background="load", ready="^up$"),
        STOP | {"exit": 3, "check": equals(stdout="done")},
    )
    assert result["verdict"] == "holds", result


@pytest.mark.ci
def test_a_full_pipe_does_not_stall_a_program(three_nodes: Cluster) -> None:
    result = play(
        three_nodes,
        script("sleep 0.3; seq 200000; touch printed; exec sleep 300", background="load"),
        script("test -e printed", exit=0, within="1m"),
        STOP,
    )
    assert result["verdict"] == "holds", result


@pytest.mark.ci
def test_stopping_a_program_that_has_exited_is_inconclusive(three_nodes: Cluster) -> None:
    result = play(
        three_nodes,
        script("echo $$$$ >pid; echo up", background="load", ready="up"),
        script("kill -0 $$(cat pid)", exit=1, within="1m"),
        STOP | {"exit": 0},
    )
    assert (result["verdict"], result["steps"]) == ("undecided", 3), result


@pytest.mark.ci
@pytest.mark.parametrize(
    "start",
    [
        step("exec -- ./missing"),
        step("exec -- ./missing", ready="missing"),
        step("bench -w 9"),
        script("exit 2", ready="up"),
        script("sleep 300", ready="up", timeout="0.5s"),
    ],
)
def test_a_workload_that_is_never_ready_ends_the_run(
    three_nodes: Cluster, start: dict[str, Any]
) -> None:
    result = play(three_nodes, start | {"background": "load"}, WAIT | {"exit": 2})
    assert (result["verdict"], result["steps"]) == ("undecided", 1), result


@pytest.mark.ci
@pytest.mark.parametrize(
    ("ending", "code"),
    [([script("false", exit=0), STOP], 1), ([WAIT | {"timeout": "0.1s"}], 7), ([STOP], -2)],
    ids=["failure", "timeout", "interrupt"],
)
def test_no_process_fault_or_key_is_left(
    three_nodes: Cluster, tmp_path: Path, ending: list[dict[str, Any]], code: int
) -> None:
    path = write_scenario(
        tmp_path,
        step(f"{BENCH} --time 1h --clients 2", background="load"),
        step(HANGS, background="app"),
        step("partition n1 n2 n3"),  # Without a quorum, `bench` cannot delete its keys.
        script("touch partitioned; until test -e proceed; do sleep 0.1; done"),
        *ending,
        {"stop": "app"},
        cleanup=["exec -- sh -c 'read pid _ <pids; ! kill -0 $$pid'", "heal"],
    )
    with start_kvctl(
        three_nodes.home, "run", str(path), "-c", three_nodes.name, cwd=tmp_path
    ) as process:
        wait_until(lambda: Path("partitioned").exists() and Path("ready").exists())
        children = psutil.Process(process.pid).children(recursive=True)
        if code == -signal.SIGINT:
            process.send_signal(signal.SIGINT)
        else:
            Path("proceed").touch()
        out, errors = process.communicate(timeout=DEADLINE_S)
    assert (process.returncode, errors) == (code, ""), out
    assert [child for child in children if is_alive(child.pid)] == []
    assert_nothing_is_left(three_nodes, tmp_path)
    assert bench_keys(three_nodes) == []


@pytest.mark.ci
def test_cleanup_spares_the_keys_that_another_run_has_kept(three_nodes: Cluster) -> None:
    path = write_scenario(
        Path(),
        step(f"{BENCH} --time 1h --keep", background="kept"),
        step(f"{BENCH} --time 1h", background="load"),
        step("kill n2 n3", exit=1),
        STOP,
        {"stop": "kept"},
        cleanup=["start --all"],
    )
    assert run_json(three_nodes, "run", str(path))["verdict"] == "no"
    assert run_json(three_nodes, "bench", "--cleanup") == {"removed": 20}


@pytest.mark.ci
def test_cleanup_spares_the_keys_of_a_running_benchmark(three_nodes: Cluster) -> None:
    result = play(
        three_nodes,
        step(f"{BENCH} --workload get --time 1h", background="load"),
        step("bench --cleanup -o json", check=equals(removed=0)),
        STOP | {"check": equals(lost=0)},
    )
    assert result["verdict"] == "holds", result
    assert list(three_nodes.home.glob("bench-*")) == []


def test_cleaning_up_one_run_spares_the_keys_of_the_user(three_nodes: Cluster) -> None:
    run_json(three_nodes, "put", "bench/2025/10/17", "mine")
    assert run_json(three_nodes, "bench", "--cleanup", "--run-id", "2025") == {"removed": 0}
    assert run_json(three_nodes, "bench", "--cleanup", "--run-id", "")["error"]["code"] == 2
