"""Tests of the commands that a scenario can run in the lab, through `LabEngine`."""

import json
from typing import Any

import pytest

from kvctl.demos.command_executor import CommandResult, run_on_engine
from kvctl.engine.change_request import decommission_request
from kvctl.errors import ExitCode
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings

pytestmark = pytest.mark.ci


class Lab:
    """A run with few token ranges, on which a test can run commands."""

    def __init__(self, *steps: str, settings: str = "") -> None:
        self.run = Run(parse_settings(["partitions=8", *settings.split()]), steps)
        self.engine = LabEngine(self.run)

    def kvctl(self, line: str, stdin: bytes = b"") -> CommandResult:
        return run_on_engine(self.engine, line.split(), stdin)

    def succeed(self, line: str) -> Any:
        """Run a command that must succeed, and return its JSON output."""
        result = self.kvctl(f"{line} -o json")
        assert result.code == ExitCode.DONE, result.stderr
        return result.document(["-o", "json"])

    def holders(self, key: str) -> list[str]:
        cluster = self.run.cluster
        return [name for name in cluster.config.names if cluster.stored_content(name, key.encode())]


def test_events_include_the_actions_on_a_node() -> None:
    lab = Lab("crash n3", "pause n2", "pause n2", "resume n2", "crash n2", "wipe n2", "restart n2")
    kinds = [event["kind"] for event in lab.succeed("events --node n2") if not event["clock"]]
    assert kinds == [
        f"operator_{verb}" for verb in ("paused", "resumed", "killed", "wiped", "started")
    ]


def test_merkle_finds_a_missed_write_and_only_repair_copies_it() -> None:
    lab = Lab("hints hold", "put k v --via n1", "drop n1>n3", "settle")
    assert lab.kvctl("merkle n1 n2 --check").code == ExitCode.DONE
    assert lab.kvctl("merkle n1 n3 --check").code == ExitCode.NO
    assert lab.holders("k") == ["n1", "n2"]
    pairs = lab.succeed("repair")["pairs"]
    assert [(pair["a"], pair["b"]) for pair in pairs] == [("n1", "n2"), ("n1", "n3"), ("n2", "n3")]
    assert lab.holders("k") == ["n1", "n2", "n3"]


def test_status_names_the_nodes_whose_hints_are_held() -> None:
    lab = Lab("hints hold")
    lab.succeed("kill n2")
    lab.succeed("start n2")  # A restart ends the node's hold.
    assert lab.kvctl("status --check").code == ExitCode.DONE
    assert "paused on n1, n3; run `kvctl hints release`" in lab.kvctl("status").stderr
    lab.succeed("hints release")
    assert "paused" not in lab.kvctl("status").stderr


@pytest.mark.parametrize(
    ("steps", "code"),
    [((), ExitCode.DONE), (("crash n1",), ExitCode.DONE), (("crash n1", "crash n2"), ExitCode.NO)],
)
def test_the_quorum_check_counts_the_running_nodes(steps: tuple[str, ...], code: ExitCode) -> None:
    result = Lab(*steps).kvctl("status --check-quorum")
    assert result.code == code, result.stderr


def test_repair_fails_if_no_node_is_running() -> None:
    assert Lab("crash n1", "crash n2", "crash n3").kvctl("repair").code == ExitCode.USAGE


def test_a_read_is_explained_by_the_nodes_that_replied() -> None:
    result = Lab("put k apples", "settle", "crash n2").kvctl("get k --explain")
    explained = [line.split()[0] for line in result.stderr.splitlines() if "apples" in line]
    assert sorted(explained) == ["n1", "n3"]


def test_bench_reports_its_requests_and_leaves_no_keys() -> None:
    lab = Lab()
    report = lab.succeed("bench --workload mixed --in-flight 1 --keys 3 --time 50ms")
    assert report["ops"] > 0 and report["errors"] == 0
    assert lab.kvctl("scan --keys-only").stdout == b""


@pytest.mark.parametrize(
    ("line", "members"),
    [
        ("node add extra", ("n1", "n2", "n3", "n4", "extra")),
        ("node rm n2", ("n1", "n3", "n4")),
        ("node replace n2", ("n1", "n3", "n4", "n5")),
    ],
)
def test_a_membership_change_keeps_every_key(line: str, members: tuple[str, ...]) -> None:
    lab = Lab("fill 5", settings="nodes=4")
    lab.succeed(line)
    assert lab.run.cluster.config.names == members
    assert all(len(lab.holders(f"k{number}")) >= 3 for number in range(1, 6))


def test_only_a_node_that_is_down_can_be_replaced_as_lost() -> None:
    lab = Lab("fill 1")
    assert lab.kvctl("node replace n3 --lost").code == ExitCode.USAGE
    lab.succeed("stop n3")
    lab.succeed("node replace n3 --lost")
    assert lab.holders("k1") == ["n1", "n2", "n4"]


def test_force_removal_does_not_discard_the_last_replica_of_a_range() -> None:
    lab = Lab("crash n3", settings="n=1 r=1 w=1")
    assert lab.kvctl("node rm n3 --lost").code == ExitCode.USAGE
    assert lab.run.lines == ["crash n3"]


@pytest.mark.parametrize(("w", "enough_for_writes"), [(1, 1), (2, 0)])
def test_force_removal_warns_if_the_lost_nodes_form_a_write_quorum(
    w: int, enough_for_writes: int
) -> None:
    members = Lab("crash n4", settings=f"nodes=4 w={w}").engine.members()
    change = decommission_request(members.config, ["n4"], gives_up=True)
    assert members.cost(change).enough_for_writes == enough_for_writes


def test_only_a_current_plan_can_be_committed_and_the_change_can_be_canceled() -> None:
    lab = Lab("fill 20")
    assert lab.kvctl("node add --commit 0-outdated").code == ExitCode.USAGE
    version = lab.succeed("node add --plan")["version"]
    lab.succeed(f"node add --commit {version} --no-wait")
    assert "n4" in lab.run.cluster.running()
    assert lab.kvctl("node cancel").code == ExitCode.DONE
    assert set(lab.run.cluster.ring.members) == {"n1", "n2", "n3"}


def test_wiping_a_running_node_restarts_and_rebuilds_it() -> None:
    lab = Lab("fill 1")
    lab.succeed("wipe n2")
    assert lab.run.lines[1:4] == ["crash n2", "wipe n2", "restart n2"]
    lab.run.take("settle 10s")
    assert lab.holders("k1") == ["n1", "n2", "n3"]


@pytest.mark.parametrize("keys", [("k1", "k2"), ("a", "b")], ids=["one fill step", "two put steps"])
def test_a_load_without_a_quorum_fails(keys: tuple[str, str]) -> None:
    records = "".join(f'{{"key": "{key}", "value": "v"}}\n' for key in keys)
    result = Lab("crash n2", "crash n3").kvctl("load -o json", records.encode())
    report = json.loads(result.stdout)
    assert (result.code, report["loaded"], report["refused"]) == (ExitCode.NO, 0, 2)


@pytest.mark.parametrize(
    ("line", "code"), [("get k", ExitCode.UNAVAILABLE), ("put k v", ExitCode.INDETERMINATE)]
)
def test_an_unanswered_write_is_indeterminate_but_an_unanswered_read_is_not(
    line: str, code: ExitCode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.extensions.lab.engine.client.REPLY_TIMEOUT_S", 0.1)
    assert Lab("pause n1").kvctl(f"{line} --via n1").code == code


@pytest.mark.parametrize(
    ("line", "stdin"),
    [
        ("bench --rate 10", b""),
        ("handoff", b""),
        ("merkle n1 n2 --partition 1", b""),
        ("repair --dc a", b""),
        ("node add --dc a --capacity 2", b""),
        ("link client>n1 --drop", b""),
        ("put k -", b"\xff"),
    ],
)
def test_an_unsupported_request_is_a_usage_error_and_takes_no_step(line: str, stdin: bytes) -> None:
    lab = Lab(settings="dc=aab")
    result = lab.kvctl(line, stdin)
    assert (result.code, lab.run.lines) == (ExitCode.USAGE, [])
    assert "the lab" in result.stderr
