"""Tests for the output and exit codes of put, get, del, scan, conflicts and resolve."""

import sys
from contextlib import nullcontext
from pathlib import Path

import pytest

from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.stopped_cluster import make_cluster

STORED = {
    "a:1": (b"1",),
    "a:2": (b"x\ny",),
    "a:3": (None,),
    "two": (b"alpha", b"beta"),
    "gone": (b"v", None),
}


@pytest.mark.parametrize(
    ("line", "code", "out", "err"),
    [
        ("get a:1", 0, "1", ""),
        ("get a:1 a:2", 0, "a:1\t1\na:2\tx\\ny\n", ""),
        ("get a:1 nope a:2", 1, "a:1\t1\na:2\tx\\ny\n", "error: key 'nope' not found\n"),
        ("get nope", 1, "", "error: key 'nope' not found\n"),
        (
            "get two nope",
            6,
            "",
            "error: key 'two' has 2 conflicting versions\nhint: run `kvctl resolve two ",
        ),
        ("get nope two", 6, "", "error: key 'nope' not found\nerror: key 'two' has"),
        ("put k v", 0, "", ""),
        ("put a:1 v --blind", 0, "", "warning: key 'a:1' now has 2 conflicting versions\n"),
        (
            "put k",
            2,
            "",
            "error: missing argument VALUE\nhint: use `kvctl put KEY VALUE`, or `kvctl put KEY -`",
        ),
        ("del a:1", 0, "", ""),
        ("del nosuch", 0, "", ""),
        ("rm n5", 0, "", "hint: run `kvctl node rm n5`"),
        ("scan a:", 0, "a:1\t1\na:2\tx\\ny\n", ""),
        ("scan t", 6, "two\n", "warning: key 'two' has 2 conflicting versions\nerror: 1 key has"),
        ("scan t --keys-only", 0, "two\n", ""),
        ("scan b:", 0, "", ""),
        ("conflicts", 0, "gone\tn1:1=v\tn1:2=(deleted)\ntwo\tn1:1=alpha\tn1:2=beta\n", ""),
        ("dump all.jsonl", 2, "", "error: no file was written"),
        ("resolve two", 6, "n1:1\talpha\nn1:2\tbeta\n", "hint: run `kvctl resolve two --pick n1:1"),
        (
            "resolve two --pick n9:1",
            2,
            "",
            "error: key 'two' has no version 'n9:1'\nhint: pick one of these versions: n1:1,",
        ),
        ("resolve two --pick n1:1 --value x", 2, "", "error: --pick and --value cannot be"),
        ("resolve a:1 --value x", 1, "", "error: key 'a:1' has no siblings"),
        ("resolve a:1 --pick n9:9", 2, "", "error: key 'a:1' has no version"),
        ("resolve a:1 --value 1", 0, "", "key 'a:1' has only one version; nothing to resolve"),
        ("resolve nope --value x", 1, "", "error: key 'nope' not found"),
        ("resolve two --merge false", 1, "", "error: the merge command exited with code 1;"),
        ("resolve two --merge cat>&2", 1, "", '{"key":"two"'),
    ],
)
def test_piped_data_goes_to_stdout_and_messages_to_stderr(
    line: str, code: int, out: str, err: str, kvctl: Command, store: FakeClient
) -> None:
    make_cluster()
    store.objects = {key: stored_object(*values) for key, values in STORED.items()}
    outcome = kvctl(*line.split())
    assert (outcome.code, outcome.text) == (code, out)
    assert outcome.stderr.startswith(err) and bool(outcome.stderr) == bool(err)
    if code:
        assert not (store.calls_to("put") or store.calls_to("delete"))


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("del nosuch", "key 'nosuch' not found; nothing to delete\n"),
        (
            "get user:*",
            "error: key 'user:*' not found\n"
            "hint: wildcards are not supported; run `kvctl scan user:`",
        ),
        ("scan", "no keys found\n"),
        ("scan a:", "no keys found with prefix 'a:'\n"),
        ("conflicts", "no keys have siblings\n"),
        ("conflicts a:", "no keys with prefix 'a:' have siblings\n"),
        ("ls", "no clusters found; run `kvctl up` to create one\n"),
    ],
)
def test_empty_result_is_explained_on_a_terminal(
    line: str, told: str, kvctl: Command, store: FakeClient
) -> None:
    if line.startswith("del"):
        make_cluster()
    outcome = kvctl(*line.split(), terminal=True)
    assert outcome.stdout == b"" and outcome.stderr.startswith(told)


def test_get_prints_raw_bytes_and_prints_json_for_every_outcome(
    kvctl: Command, store: FakeClient
) -> None:
    """The JSON document's fields are tested separately, in `tests/unit/client/test_results.py`."""
    value = bytes(range(256))
    store.objects.update(k=stored_object(value), two=stored_object(b"\xff", b"text", None))
    assert kvctl("get", "k") == (0, value, "")
    for key, code, kind in (("two", 6, "conflict"), ("nope", 1, "not_found")):
        outcome = kvctl("get", key, "-o", "json")
        assert (outcome.code, outcome.error["code"], outcome.error["kind"]) == (code, code, kind)
        assert outcome.document == store.get(key).to_json()
    for key in ("k", "two"):
        assert kvctl("resolve", key, "-o", "json").document == store.get(key).to_json()


def test_get_of_several_keys_names_the_one_that_failed(kvctl: Command, store: FakeClient) -> None:
    store.put("a", "1")
    store.failures["b"] = UnavailableError("read quorum not met")
    assert kvctl("get", "a", "b") == (
        3,
        b"a\t1\n",
        "error: cannot read key 'b': read quorum not met\n",
    )


def test_conflicts_prints_a_table_in_a_pipe_on_request(kvctl: Command, store: FakeClient) -> None:
    store.objects["k"] = stored_object(b"a" * 100, b"b")
    rows = [line.split() for line in kvctl("conflicts", "-o", "table").text.splitlines()]
    assert rows == [["KEY", "VERSION", "VALUE"], ["k", "n1:1", "a" * 100], ["k", "n1:2", "b"]]


def test_options_of_a_get_reach_the_client(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.cli.commands.get.maybe_trace", lambda *_, **__: nullcontext())
    line = "get k -r 3 --mode strict --via n2 --repair blocking --explain"
    kvctl(*line.split())
    options = {"r": 3, "mode": "strict", "repair": "blocking", "via": "n2", "explain": True}
    assert store.calls_to("get") == [("k", {**options, "level": None, "allow_stale": None})]


def test_only_a_dash_reads_the_value_from_standard_input(kvctl: Command, store: FakeClient) -> None:
    make_cluster()
    assert kvctl("put", "k", "-", stdin=b"\x00\xff\n").code == 0
    assert kvctl("put", "k", "", stdin=b"not read").code == 0
    assert kvctl("put", "k", stdin=b"not read").code == 2
    assert kvctl("put", "k", "-", stdin=b"x" * 2_000_000).code == 2
    assert [options["value"] for _, options in store.calls_to("put")] == [b"\x00\xff\n", b""]


def test_put_and_delete_json_has_the_documented_fields(kvctl: Command, store: FakeClient) -> None:
    make_cluster()
    document = kvctl("put", "k", "v", "-o", "json").document
    assert {"key", "context", "coordinator", "degraded"} <= set(document)
    expected = {
        "version": [["n1", 1]],
        "siblings": 1,
        "acked": ["n1", "n2"],
        "hinted": {"n4": "n3"},
    }
    assert document.items() >= expected.items()
    assert "found" not in kvctl("del", "k", "-o", "json").document
    assert kvctl("del", "nosuch", "-o", "json").document["found"] is False
    store.objects["n5"] = stored_object(b"v")
    assert kvctl("rm", "n5") == (0, b"", "")
    assert not store.get("n5").found


def test_put_reports_unreachable_replicas_and_their_hint_holders(
    kvctl: Command, store: FakeClient
) -> None:
    store.away = {"n3": "n4", "n6": "n1", "n7": "n1"}
    stderr = kvctl("put", "k", "v", terminal=True).stderr
    assert "fallback node n4 stored a hint for n3" in stderr
    assert "n6, n7 are unreachable; n1 will store a hint for them" in stderr
    assert "n3 is unreachable" not in stderr, "n3 should be reported only once"
    assert kvctl("put", "k", "v", "-q", terminal=True).stderr == ""


def test_conflicts_prints_a_table_on_a_terminal(
    kvctl: Command, store: FakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.objects = {key: stored_object(*values) for key, values in STORED.items()}
    table = kvctl("conflicts", "--no-color", terminal=True).text
    header = ["KEY", "VERSION", "VALUE"]
    gone = [["gone", "n1:1", "v"], ["gone", "n1:2", "(deleted)"]]
    two = [["two", "n1:1", "alpha"], ["two", "n1:2", "beta"]]
    assert "\t" not in table
    assert [row.split() for row in table.splitlines()] == [header, *gone, *two]
    assert kvctl("conflicts", "-o", "plain", terminal=True).text == kvctl("conflicts").text

    monkeypatch.setattr("kvctl.cli.commands.conflicts.TABLE_ROWS_MAX", 2)
    pages = kvctl("conflicts", "--no-color", terminal=True).text
    assert [row.split() for row in pages.splitlines()] == [header, *gone, header, *two]


def test_scan_and_conflicts_print_json_lines(kvctl: Command, store: FakeClient) -> None:
    store.objects = {key: stored_object(*values) for key, values in STORED.items()}
    scanned = kvctl("scan", "-o", "json")
    assert scanned.error["code"] == 6
    assert [line["key"] for line in scanned.lines] == ["a:1", "a:2", "gone", "two"]
    gone, two = kvctl("conflicts", "-o", "jsonl").lines
    assert (gone["key"], two["key"]) == ("gone", "two")
    assert [sibling["dot"] for sibling in two["siblings"]] == [["n1", 1], ["n1", 2]]


PRINT_VERSIONS = "import sys,json; print([json.loads(l)['value'] for l in sys.stdin], end='')"


@pytest.mark.parametrize(
    ("rule", "call", "value"),
    [
        (("--pick", "n1:2"), "put", b"b"),
        (("--pick", "n1:3"), "delete", None),
        (("--value", ""), "put", b""),
        (("--merge", f'{sys.executable} -c "{PRINT_VERSIONS}"'), "put", b"['a', 'b', None]"),
    ],
)
def test_resolve_writes_with_the_causal_context_of_its_read(
    rule: tuple[str, str], call: str, value: bytes | None, kvctl: Command, store: FakeClient
) -> None:
    store.objects["k"] = stored_object(b"a", b"b", None)
    context = store.get("k").context
    outcome = kvctl("resolve", "k", *rule)
    assert outcome.code == 0
    assert outcome.stderr.startswith("replacing n1:1=a\nreplacing n1:2=b\nreplacing n1:3=(del")
    ((key, options),) = store.calls_to(call)
    assert (key, options["value"], options["context"]) == ("k", value, context)


def test_data_commands_accept_level_and_dc_options(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    make_cluster()
    store.objects["k"] = stored_object(b"a")
    for line, code in {
        "conflicts": 0,
        "resolve k": 0,
        f"backup {tmp_path}/made": 0,
        f"restore {tmp_path}/made": 2,  # The cluster is not empty.
    }.items():
        store.connected = {}
        assert kvctl(*line.split(), "--level", "local", "--dc", "b").code == code
        assert (store.connected["level"], store.connected["dc"]) == ("local", "b")
    assert store.calls_to("scan")[1][1]["r"] is None, "the consistency level should determine R"
    assert kvctl("backup", str(tmp_path / "x"), "--level", "each", "-r", "2").code == 2


@pytest.mark.parametrize("line", ["get key -r 4", "put key value -w 4"])
def test_client_is_closed_if_the_quorum_is_rejected(
    line: str, kvctl: Command, store: FakeClient
) -> None:
    assert kvctl(*line.split()).code == 2
    assert store.closed
