"""Tests for `kvctl check` on recorded histories, and for Ctrl-C during a run."""

import json
import re
import signal
import sys
from pathlib import Path

import msgspec
import pytest

from kvctl.extensions.check import check
from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.extensions.check_runner.cli import GracefulInterrupt
from kvctl.extensions.check_runner.options import Plan
from kvctl.schemas.reports import VerdictDocument
from tests.cli.cli_run import Command
from tests.unit.extensions.check.history_builder import make_history

JEPSEN_HISTORY = """{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process 1, :type :invoke, :f :read}
{:process 1, :type :ok, :f :read, :value %s}
"""
STALE = ("0 invoke write a", "0 ok write a", "1 invoke read -", "1 ok read -")


@pytest.fixture(autouse=True)
def without_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable HTML reports, as if `kvctl[report]` were not installed. Each takes a second."""
    monkeypatch.setitem(sys.modules, "matplotlib", None)


@pytest.fixture
def recorded(tmp_path: Path) -> Path:
    """A recorded run with a stale read, from a store that does not guarantee recency."""
    directory = RunDirectory(tmp_path / "run")
    directory.create(Plan(workload="register", seed=1))
    history = make_history(*STALE, "1 invoke read -", "1 ok read a")
    directory.write_history(history)
    verdict = check(history, "register", promised=["refusals"])
    directory.write_verdict(history, verdict, title="", commands=())
    return directory.path


def test_imported_jepsen_history_is_checked(kvctl: Command, tmp_path: Path) -> None:
    for value, code in (("1", 0), ("nil", 1)):
        path = tmp_path / f"{value}.edn"
        path.write_text(JEPSEN_HISTORY % value)
        assert kvctl("check", "--import", str(path)).code == code
    outcome = kvctl("check", "--import", str(path), "--out", str(tmp_path / "kept"))
    assert outcome.code == 1
    verdict = json.loads((tmp_path / "kept" / "verdict.json").read_bytes())
    assert verdict["why"].startswith("recency was violated: process 1 read nothing after")
    without_plan = kvctl("check", "--analyse", str(tmp_path / "kept"))
    assert f"--import {tmp_path}/kept/history.jsonl" in without_plan.stderr


@pytest.mark.parametrize(("value", "code"), [("1", 0), ("nil", 1)])
def test_a_history_is_imported_from_standard_input(
    kvctl: Command, tmp_path: Path, value: str, code: int
) -> None:
    piped = (JEPSEN_HISTORY % value).encode()
    assert kvctl("check", "--import", "-", "--out", str(tmp_path / "a"), stdin=piped).code == code
    saved = (tmp_path / "a" / "history.jsonl").read_bytes()
    assert kvctl("check", "--import", "-", stdin=saved).code == code


def test_a_violation_without_a_key_matches_the_schema(kvctl: Command) -> None:
    outcome = kvctl("check", "--import", "-", "-o", "json", stdin=(JEPSEN_HISTORY % "nil").encode())
    verdict = msgspec.convert(outcome.document, VerdictDocument)
    assert {violation.key for violation in verdict.violations} == {None}


def test_importing_from_a_terminal_is_rejected(kvctl: Command) -> None:
    outcome = kvctl("check", "--import", "-")
    assert outcome.code == 2
    assert "standard input is a terminal" in outcome.stderr


def test_importing_with_the_wrong_workload_reports_the_cause_once(kvctl: Command) -> None:
    outcome = kvctl(
        "check", "set", "--import", "-", stdin=b"\n" + (JEPSEN_HISTORY % "nil").encode() * 50
    )
    assert outcome.code == 2
    assert "50 lines (2, 6, 10, 14, 18, ...): invalid write" in outcome.stderr
    assert outcome.stderr.count("invalid write") == 1


def test_demand_option_does_not_change_the_recorded_guarantees(
    kvctl: Command, recorded: Path
) -> None:
    arguments = ("check", "--analyse", str(recorded))
    assert kvctl(*arguments).code == 0
    assert kvctl(*arguments, "--demand", "recency", "--edn").code == 1
    assert (recorded / "history.edn").exists()
    assert kvctl(*arguments).code == 0


@pytest.mark.parametrize("read", ["1 ok read a", STALE[3]])
@pytest.mark.parametrize(("demand", "code"), [((), 7), (("durability",), 7), (("refusals",), 0)])
def test_an_aborted_run_does_not_show_durability(
    read: str, demand: tuple[str, ...], code: int, kvctl: Command, tmp_path: Path
) -> None:
    directory = RunDirectory(tmp_path / "run")
    directory.create(Plan(workload="register", seed=1, demand=demand))
    directory.write_history(make_history(*STALE[:3], read))
    for _ in range(2):  # The second analysis finds the verdict of the first.
        assert kvctl("check", "--analyse", str(directory.path)).code == code


def history_of(*operations: dict[str, object]) -> bytes:
    """Return a JSON history in which the operations run in turn, with a second between lines."""
    lines = [line for op in operations for line in (op | {"type": "invoke"}, {"type": "ok"} | op)]
    return msgspec.json.encode(
        [{"process": 0, "key": "cart", "time": at * 10**9} | line for at, line in enumerate(lines)]
    )


@pytest.mark.parametrize(
    ("workload", "f", "second"), [("register", "write", 1), ("counter", "add", 3)]
)
def test_a_lost_write_has_a_key_and_a_time(
    workload: str, f: str, second: int, kvctl: Command
) -> None:
    history = history_of({"f": f, "value": 1}, {"f": "read", "final": True})
    outcome = kvctl("check", workload, "--import", "-", "--demand", "durability", stdin=history)
    assert f"key cart, at {second}.000 s" in outcome.stderr


def test_the_reason_for_an_unknown_guarantee_is_printed(kvctl: Command) -> None:
    history = history_of(*[{"f": "write", "value": 1}] * 2, {"f": "read", "value": 1})
    outcome = kvctl("check", "--import", "-", stdin=history)
    assert (outcome.code, outcome.stderr.count("written twice")) == (0, 1)


@pytest.mark.parametrize(
    ("count", "last", "code"), [(20, "fail", 7), (20, "ok", 0), (19, "fail", 0)]
)
def test_a_kind_of_operation_that_kept_failing_makes_the_verdict_unknown(
    count: int, last: str, code: int, kvctl: Command
) -> None:
    cas = {"f": "cas", "value": [1, 2], "type": "fail", "error": "NOPERM"}
    attempts = [*[cas] * (count - 1), cas | {"type": last}]
    history = history_of({"f": "write", "value": 1}, {"f": "read", "value": 1}, *attempts)
    outcome = kvctl("check", "--import", "-", stdin=history)
    assert (outcome.code, "NOPERM" in outcome.stderr) == (code, code == 7)


def test_the_table_explains_a_violation_that_does_not_affect_the_verdict(
    kvctl: Command, recorded: Path
) -> None:
    arguments = ("check", "--analyse", str(recorded), "-o", "table")
    outcome = kvctl(*arguments)
    assert outcome.code == 0
    assert re.search(rb"linearizability +no +invalid \(not required\)", outcome.stdout)
    assert "recency and linearizability do not affect the verdict" in outcome.stderr

    required = kvctl(*arguments, "--demand", "recency,linearizability")
    assert required.code == 1
    assert re.search(rb"linearizability +yes +invalid +\d", required.stdout)
    assert "affect the verdict" not in required.stderr


def test_piped_and_json_results_are_not_annotated(kvctl: Command, recorded: Path) -> None:
    arguments = ("check", "--analyse", str(recorded))
    assert b"linearizability\tno\tinvalid\t" in kvctl(*arguments).stdout
    guarantees = kvctl(*arguments, "-o", "json").document["guarantees"]
    assert {row["name"]: row["result"] for row in guarantees}["linearizability"] == "invalid"


@pytest.mark.parametrize(
    ("workload", "guarantee"),
    [("register", "serializability"), ("cart", "deletes"), ("crdt-counter", "siblings")],
)
def test_a_demand_that_the_workload_cannot_check_is_refused_before_the_run(
    workload: str, guarantee: str, kvctl: Command, tmp_path: Path
) -> None:
    options = "--time", "1s", "-n", "1", "--faults", "none", "--out", str(tmp_path / "run")
    outcome = kvctl("check", workload, "--demand", f"durability,{guarantee}", *options)
    assert (outcome.code, outcome.stdout) == (2, b"")
    assert f"cannot check {guarantee}" in outcome.stderr
    assert not (tmp_path / "run").exists()


def test_an_unchecked_demand_does_not_hide_a_violation(kvctl: Command, recorded: Path) -> None:
    assert (
        kvctl("check", "--analyse", str(recorded), "--demand", "recency,serializability").code == 1
    )


def test_an_unchecked_demand_makes_a_recorded_run_unknown_also_when_it_is_analyzed_again(
    kvctl: Command, recorded: Path
) -> None:
    arguments = ("check", "--analyse", str(recorded), "-o", "json")
    assert kvctl(*arguments).document["unchecked"] == []
    outcome = kvctl(*arguments, "--demand", "refusals,serializability")
    assert (outcome.code, outcome.document["unchecked"]) == (7, ["serializability"])
    assert "serializability" in outcome.document["why"]
    (recorded / "verdict.json").write_bytes(outcome.stdout)
    assert kvctl(*arguments).document == outcome.document


@pytest.mark.parametrize("damage", ['{"workload"', '{"workload":"set","seed":1,"new":2}', "[]"])
def test_unreadable_plan_is_reported_with_an_import_hint(
    kvctl: Command, recorded: Path, damage: str
) -> None:
    (recorded / "plan.json").write_text(damage)
    outcome = kvctl("check", "--analyse", str(recorded))
    assert outcome.code == 2
    assert "is corrupt or was written by another version of kvctl" in outcome.stderr
    assert f"--import {recorded}/history.jsonl" in outcome.stderr


@pytest.mark.parametrize("damage", ["{", "{}", '{"guarantees":[1]}'])
def test_corrupt_verdict_is_reported(kvctl: Command, recorded: Path, damage: str) -> None:
    (recorded / "verdict.json").write_text(damage)
    outcome = kvctl("check", "--analyse", str(recorded))
    assert outcome.code == 2
    assert "cannot read the verdict" in outcome.stderr
    assert kvctl("check", "--analyse", str(recorded), "--demand", "refusals").code == 0


@pytest.mark.parametrize("option", [("--faults", "kill"), ("--time", "5s"), ("--seed", "0")])
def test_replay_and_analyse_reject_options_for_a_new_run(
    kvctl: Command, recorded: Path, option: tuple[str, str]
) -> None:
    for flag in ("--replay", "--analyse"):
        outcome = kvctl("check", flag, str(recorded), *option)
        assert (outcome.code, outcome.stdout) == (2, b"")


@pytest.mark.parametrize(
    ("options", "why"),
    [
        (("-c", "test", "--target", "etcd://localhost:1"), "cannot be used together"),
        (("-c", "test", "--mode", "strict"), "--mode cannot be used with -c"),
        (("--target", "etcd://localhost:1", "-r", "1"), "etcd targets do not support"),
        (("-c", "test", "--nodes", "5"), "--mode cannot be used with -c"),
        (("--level", "each"), "--level requires --target"),
        (("--edn",), "--edn requires --out DIR"),
        (("--edn", "--import", "x.edn"), "--edn requires --out DIR"),
    ],
)
def test_option_without_effect_is_rejected(
    kvctl: Command, options: tuple[str, ...], why: str
) -> None:
    outcome = kvctl("check", *options)
    assert outcome.code == 2
    assert why in outcome.stderr


def test_only_first_interrupt_under_load_stops_gracefully() -> None:
    with GracefulInterrupt() as interrupt:
        with pytest.raises(KeyboardInterrupt):  # The workload has not started yet.
            signal.raise_signal(signal.SIGINT)
        assert not interrupt.should_stop()
        signal.raise_signal(signal.SIGINT)
        assert interrupt.should_stop()
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_counts_are_plain_numbers_in_a_pipe(kvctl: Command) -> None:
    text = kvctl("check", "--import", "-", stdin=(JEPSEN_HISTORY % "1").encode() * 1000).text
    assert max(int(line.split("\t")[3]) for line in text.splitlines()) >= 1000
