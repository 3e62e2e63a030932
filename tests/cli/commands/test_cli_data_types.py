"""Tests of conditional writes, counters and sets through the CLI and the prompt, on real nodes."""

import jsonschema
import pytest

from kvctl.api import Cluster
from kvctl.cli.commands import delete_prefix
from kvctl.cli.commands.schema import build_schema
from kvctl.cli.context import Invocation
from kvctl.cli.global_options import GlobalOptions
from kvctl.dashboard.actions.commands import resolve_command
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, view_after


@pytest.fixture(scope="module")
def shared():
    with Cluster(nodes=3, linearizable=["lock:"]) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def cluster(shared, home, monkeypatch):
    monkeypatch.setenv("KVCTL_HOME", str(shared.home))
    monkeypatch.setenv("KVCTL_CLUSTER", shared.name)
    return shared


@pytest.fixture
def run(kvctl):
    return lambda line, **options: kvctl(*line.split(), **options)


def test_a_failed_condition_exits_with_1_and_reports_the_current_state(run) -> None:
    revision = run("put lock:a alice --if-absent --ttl 1h -o json").document["revision"]
    for line in ("put lock:a bob --if-absent", "del lock:a --if-value bob"):
        failed = run(line)
        assert (
            failed.code == 1
            and "alice" in failed.stderr
            and f"revision {revision}" in failed.stderr
        )
    error = run(f"put lock:a bob --if-revision {revision + 1} -o json").error
    jsonschema.validate({"error": error}, build_schema("error"))
    assert (error["kind"], error["value"], error["revision"]) == (
        "condition_failed",
        "alice",
        revision,
    )
    assert run("get lock:a").stdout == b"alice"
    assert run("get lock:a -o json").document["revision"] == revision
    assert run("scan lock:a -o json").document["revision"] == revision
    assert run(f"del lock:a --if-revision {revision} -o json").document["revision"] > revision
    error = run("del lock:a --if-value alice -o json").error
    assert (error["value"], error["revision"]) == (None, 0)


def test_an_empty_value_is_a_condition(kvctl) -> None:
    assert kvctl("put", "lock:empty", "v", "--if-value", "").code == 1
    assert kvctl("put", "lock:empty", "").code == 0
    assert kvctl("put", "lock:empty", "v", "--if-value", "").code == 0


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("put unused v --if-absent", "--linearizable"),
        ("put lock:unused v -w 1", "W=1"),
        ("put lock:unused v --blind --if-value x", "--blind and --if-value"),
        ("set add lock:unused a", "cannot hold a set"),
        ("incr unused --by 9223372036854775808", "must be between"),
        ("incr unused 5 --by 2", "--by"),
        ("set unused v", "kvctl put KEY VALUE"),
    ],
)
def test_a_usage_error_changes_nothing(run, line, message) -> None:
    outcome = run(line)
    assert outcome.code == 2 and message in outcome.stderr
    assert run("get unused lock:unused").stdout == b""


@pytest.mark.parametrize(("key", "kind"), [("visits", "counter"), ("lock:visits", "value")])
def test_incr_prints_the_total(run, key, kind) -> None:
    assert run(f"incr {key} --via n1 --ttl 1h").text == "1\n"
    assert run(f"incr {key} --by -4 --via n2 -o json").document["total"] == -3
    assert run(f"get {key}").text == "-3"
    document = run(f"get {key} -o json").document
    assert document["type"] == kind and "expires_ms" in document["siblings"][0]


def test_a_set_is_printed_with_one_element_per_line(kvctl, run) -> None:
    assert kvctl("set", "add", "cart", "milk", "two\nlines", "eggs").code == 0
    assert run("set rm cart milk tea -o json").document["changed"] == 1
    assert run("get cart").text == "eggs\ntwo\\nlines\n"
    assert run("get cart missing").text == "cart\teggs\ncart\ttwo\\nlines\n"
    assert run("scan cart").text == "cart\t{eggs, two\\nlines}\n"
    assert run("incr cart -o json").error["kind"] == "wrong_type"


@pytest.mark.parametrize(
    ("update", "shown", "value"),
    [("incr {} --by 5", "5 (counter)", "5"), ("set add {} a", "{a} (set)", "a\n")],
)
def test_resolve_keeps_the_type_of_the_picked_version(run, update, shown, value) -> None:
    key = f"mixed:{update[:3]}"
    run(f"{update.format(key)} --via n1 -w 3")
    run(f"put {key} plain --blind --via n2 -w 3")
    assert run(f"conflicts {key}").text == f"{key}\tn1:1={shown}\tn2:1=plain\n"
    assert run(f"get {key}").code == run(f"resolve {key}").code == 6
    assert run(f"resolve {key} --pick n1:1 -o json").document["siblings"] == 1
    assert run(f"get {key}").text == value
    assert run(update.format(key)).code == 0


def test_up_and_status_name_the_prefixes(run) -> None:
    assert run("up -o json").document["linearizable"] == ["lock:"]
    assert run("status -o json").document["linearizable"] == ["lock:"]
    assert "'lock:'" in run("status", terminal=True).stderr


def test_the_dashboard_prompt_runs_the_operations() -> None:
    invocation = Invocation(GlobalOptions())

    def prompt(line):
        action = resolve_command(view_after(*all_up()), *line.split())
        return action.perform(invocation.engine).message

    assert "total -2" in prompt("incr prompt:n --by -2")
    assert "2 elements added" in prompt("set add prompt:s -- a -b")
    assert "1 element removed" in prompt("set rm prompt:s a")
    assert prompt("get prompt:s") == "prompt:s: {-b}"
    assert "at revision" in prompt("put lock:prompt v --if-absent")
    invocation.close()


def test_restoring_a_value_twice_does_not_double_it(cluster) -> None:
    with cluster.client() as client:
        client.increment("restored:n", 3)
        for _ in range(2):
            contexts = [client.get(key).context for key in ("restored:n", "restored:s")]
            with client.batch() as batch:
                batch.restore_value("restored:n", 40, context=contexts[0])
                batch.restore_value("restored:s", map(str, range(500)), context=contexts[1])
            assert batch.failed == 0
        assert client.increment("restored:n", 2).total == 42
        assert len(client.get("restored:s").elements) == 500


def test_del_prefix_deletes_every_kind_of_key_and_nothing_else(run, monkeypatch) -> None:
    monkeypatch.setattr(delete_prefix, "BATCH_KEYS", 2)
    assert run("incr p:counter 5 -o json").document["total"] == 5
    for line in ("set add p:set a", "put p:k 1", "put p:k 2 --blind", "put p 1", "put lock:p:1 a"):
        run(line)
    assert run("del --prefix p: --dry-run -o json").document["matched"] == 3
    document = run("del --prefix p: -o json").document
    jsonschema.validate(document, build_schema("del-prefix"))
    assert document["deleted"] == 3
    assert run("del --prefix lock:p: -o json").document["deleted"] == 1
    assert {run(f"get {key}").code for key in ("p:counter", "p:set", "p:k", "lock:p:1")} == {1}
    assert run("get p").code == 0


def test_del_prefix_reports_what_a_failure_leaves(run, cluster, monkeypatch) -> None:
    monkeypatch.setattr(delete_prefix, "BATCH_KEYS", 2)
    for number in range(5):
        run(f"put left:{number} v")
    with cluster.disk("n1,n2,n3", full=True):
        failed = run("del --prefix left:")
    assert failed.code == 3 and "5 keys remain" in failed.stderr
    with cluster.disk("n3", full=True):
        failed = run("del --prefix left: -w 3 --via n1")
    assert failed.code == 4 and "3 keys remain" in failed.stderr


@pytest.mark.parametrize(
    "line",
    ["del --prefix=", "del kept --dry-run", "del k --prefix k", "del --prefix k --if-value v"],
)
def test_an_ambiguous_del_deletes_nothing(run, line) -> None:
    run("put kept v")
    assert (run(line).code, run("get kept").code) == (2, 0)


@pytest.mark.ci
def test_reset_ends_faults_and_erases_data_only_with_purge(run, cluster) -> None:
    run("put kept v")
    for line in ("pause n2", "clock n1 n2 --skew -1h", "disk n3 --full", "isolate n1"):
        assert run(line).code == 0
    document = run("faults -o json").document
    jsonschema.validate(document, build_schema("faults"))
    assert [fault.get("nodes") for fault in document["faults"]] == [["n1", "n2"], ["n3"], None]
    assert run("reset").code == 0
    assert (cluster.faults(), run("get kept -r 3").code, run("put new v -w 3").code) == ((), 0, 0)
    assert run("reset --purge -o json").document["purged"]
    assert run("get kept").code == 1
    assert run("-c absent reset --purge").code == run("-c absent status").code != 0
