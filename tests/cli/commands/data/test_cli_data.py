"""put, get, del, scan, conflicts and resolve: streams, formats and exit codes."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from kvctl.cli.commands.data.versions import explain_read
from kvctl.client import GetResult
from kvctl_node.config import QuorumConfig
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored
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
        ("get a:1 nope a:2", 1, "a:1\t1\na:2\tx\\ny\n", "error: nope is not found.\n"),
        ("get nope", 1, "", "error: nope is not found.\n"),
        ("get two nope", 6, "", "error: two has 2 conflicting versions.\nhint: kvctl resolve two "),
        ("get nope two", 6, "", "error: nope is not found.\nerror: two has"),
        ("put k v", 0, "", ""),
        ("put a:1 v --blind", 0, "", "warning: a:1 now has 2 versions.\n"),
        (
            "put k",
            2,
            "",
            "error: there is no value.\nhint: kvctl put KEY VALUE, or kvctl put KEY -",
        ),
        ("del a:1", 0, "", ""),
        ("del nosuch", 0, "", ""),
        ("rm n5", 0, "", "warning: n5 is a node, and no key.\nhint: kvctl node rm n5 removes it."),
        ("scan a:", 0, "a:1\t1\na:2\tx\\ny\n", ""),
        ("scan t", 6, "two\n", "warning: two has 2 conflicting versions.\nerror: 1 key has"),
        ("scan t --keys-only", 0, "two\n", ""),
        ("scan b:", 0, "", ""),
        ("conflicts", 0, "gone\tn1:1=v\tn1:2=(deleted)\ntwo\tn1:1=alpha\tn1:2=beta\n", ""),
        ("resolve two", 6, "n1:1\talpha\nn1:2\tbeta\n", "hint: kvctl resolve two --pick n1:1"),
        ("resolve two --pick n9:1", 2, "", "error: two has no version n9:1.\nhint: it has n1:1,"),
        ("resolve two --pick n1:1 --value x", 2, "", "error: --pick and --value contradict"),
        ("resolve a:1 --value x", 0, "", "a:1 has one version; there is nothing to resolve."),
        ("resolve nope --value x", 1, "", "error: nope is not found."),
        ("resolve two --merge false", 1, "", "error: the merge command ended with 1; nothing was"),
        ("resolve two --merge cat>&2", 1, "", '{"key":"two"'),
    ],
)
def test_a_pipe_gets_data_on_stdout_and_all_else_on_stderr(
    line: str, code: int, out: str, err: str, kvctl: Command, store: FakeClient
) -> None:
    make_cluster()
    store.objects = {key: stored(*values) for key, values in STORED.items()}
    outcome = kvctl(*line.split())
    assert (outcome.code, outcome.text) == (code, out)
    assert outcome.stderr.startswith(err) and bool(outcome.stderr) == bool(err)
    if code:
        assert not (store.of("put") or store.of("delete"))


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("del nosuch", "there was nothing to delete: nosuch is not stored.\n"),
        ("del user:*", "there was nothing to delete: user:* is not stored.\nhint: a key is no"),
        ("get user:*", "error: user:* is not found.\nhint: a key is no pattern; kvctl scan user:"),
        ("scan", "no key is stored.\n"),
        ("scan a:", "no key begins with a:.\n"),
        ("conflicts", "no key has siblings.\n"),
        ("conflicts a:", "no key that begins with a: has siblings.\n"),
        ("ls", "there is no cluster yet; kvctl up starts one.\n"),
    ],
)
def test_a_person_is_told_what_a_script_sees_in_the_exit_code(
    line: str, told: str, kvctl: Command, store: FakeClient
) -> None:
    if line.startswith("del"):
        make_cluster()
    outcome = kvctl(*line.split(), terminal=True)
    assert outcome.stdout == b"" and outcome.stderr.startswith(told)


def test_a_value_is_its_bytes_and_json_is_printed_whatever_was_found(
    kvctl: Command, store: FakeClient
) -> None:
    """The fields of the document are told in `tests/unit/client/test_results.py`."""
    value = bytes(range(256))
    store.objects.update(k=stored(value), two=stored(b"\xff", b"text", None))
    assert kvctl("get", "k") == (0, value, "")
    for key, code, kind in (("two", 6, "conflict"), ("nope", 1, "not_found")):
        outcome = kvctl("get", key, "-o", "json")
        assert (outcome.code, outcome.error["code"], outcome.error["kind"]) == (code, code, kind)
        assert outcome.document == store.get(key).to_json()
    for key in ("k", "two"):
        assert kvctl("resolve", key, "-o", "json").document == store.get(key).to_json()


def test_options_of_a_get_reach_the_client(kvctl: Command, store: FakeClient) -> None:
    line = "get k -r 3 --mode strict --via n2 --repair blocking --explain"
    kvctl(*line.split())
    options = {"r": 3, "mode": "strict", "repair": "blocking", "via": "n2", "explain": True}
    assert store.of("get") == [("k", options)]


def test_only_a_dash_reads_the_value_from_standard_input(kvctl: Command, store: FakeClient) -> None:
    make_cluster()
    assert kvctl("put", "k", "-", stdin=b"\x00\xff\n").code == 0
    assert kvctl("put", "k", "", stdin=b"not read").code == 0
    assert kvctl("put", "k", stdin=b"not read").code == 2
    assert kvctl("put", "k", "-", stdin=b"x" * 2_000_000).code == 2
    assert [options["value"] for _, options in store.of("put")] == [b"\x00\xff\n", b""]


def test_a_put_and_a_delete_have_the_promised_fields(kvctl: Command, store: FakeClient) -> None:
    make_cluster()
    document = kvctl("put", "k", "v", "-o", "json").document
    assert {"key", "context", "coordinator", "degraded"} <= set(document)
    told = {"version": [["n1", 1]], "siblings": 1, "acked": ["n1", "n2"], "hinted": {"n4": "n3"}}
    assert document.items() >= told.items()
    assert "found" not in kvctl("del", "k", "-o", "json").document
    assert kvctl("del", "nosuch", "-o", "json").document["found"] is False
    store.objects["n5"] = stored(b"v")
    assert kvctl("rm", "n5") == (0, b"", "")
    assert not store.get("n5").found


def test_a_put_names_the_owners_that_are_away_and_who_keeps_their_hints(
    kvctl: Command, store: FakeClient
) -> None:
    store.away = {"n3": "n4", "n6": "n1", "n7": "n1"}
    told = kvctl("put", "k", "v", terminal=True).stderr
    assert "n4 stands in for n3 and keeps a hint." in told
    assert "n6, n7 are away; n1 is to keep a hint for them." in told
    assert "n3 is away" not in told, "that has been said"
    assert kvctl("put", "k", "v", "-q", terminal=True).stderr == ""


def test_lists_in_json_are_lines(kvctl: Command, store: FakeClient) -> None:
    store.objects = {key: stored(*values) for key, values in STORED.items()}
    scanned = kvctl("scan", "-o", "json")
    assert scanned.error["code"] == 6
    assert [line["key"] for line in scanned.lines] == ["a:1", "a:2", "gone", "two"]
    gone, two = kvctl("conflicts", "-o", "jsonl").lines
    assert (gone["key"], two["key"]) == ("gone", "two")
    assert [each["dot"] for each in two["siblings"]] == [["n1", 1], ["n1", 2]]


VERSIONS = "import sys,json; print([json.loads(l)['value'] for l in sys.stdin], end='')"


@pytest.mark.parametrize(
    ("rule", "call", "value"),
    [
        (("--pick", "n1:2"), "put", b"b"),
        (("--pick", "n1:3"), "delete", None),
        (("--value", ""), "put", b""),
        (("--merge", f'{sys.executable} -c "{VERSIONS}"'), "put", b"['a', 'b', None]"),
    ],
)
def test_resolve_writes_with_the_context_of_what_it_read(
    rule: tuple[str, str], call: str, value: bytes | None, kvctl: Command, store: FakeClient
) -> None:
    store.objects["k"] = stored(b"a", b"b", None)
    context = store.get("k").context
    outcome = kvctl("resolve", "k", *rule)
    assert outcome.code == 0
    assert outcome.stderr.startswith("replacing n1:1=a\nreplacing n1:2=b\nreplacing n1:3=(del")
    ((key, options),) = store.of(call)
    assert (key, options["value"], options["context"]) == ("k", value, context)


def test_whatever_reads_or_writes_keys_takes_a_level_and_a_data_center(
    kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    make_cluster()
    store.objects["k"] = stored(b"a")
    for line, code in {
        "conflicts": 0,
        "resolve k": 0,
        f"backup {tmp_path}/made": 0,
        f"restore {tmp_path}/made": 2,  # the cluster is not empty
    }.items():
        store.connected = {}
        assert kvctl(*line.split(), "--level", "local", "--dc", "b").code == code
        assert (store.connected["level"], store.connected["dc"]) == ("local", "b")
    assert store.of("scan")[1][1]["r"] is None, "the level says how many"
    assert kvctl("backup", str(tmp_path / "x"), "--level", "each", "-r", "2").code == 2


# ------------------------------------------------------------------ why a read returned that


def explained(quorum: QuorumConfig | None = None, **explanation: Any) -> list[str]:
    known = {"partition": 7, "primaries": ["n1", "n2", "n3"], "r": 2, **explanation}
    result = GetResult(b"k", b"", cluster_id="c", coordinator="n1", explanation=known)
    return list(explain_read(result, quorum))


def test_explain_tells_who_answered_with_what() -> None:
    newest, none = {"version": [["n1", 2]], "current": True}, {"version": None, "current": False}
    away = {"unreachable": ["n3"], "silent": ["n3"]}
    assert explained(answers={"n1": newest, "n2": none}, **away) == [
        "partition 7, owned by n1, n2, n3.",
        "n1 asked them and waited for R=2 answers.",
        "n3 could not be reached.",
        "n1 answered with n1:2, the newest of the answers.",
        "n2 answered with no copy.",
        "the key was deleted: what they hold is a tombstone, which covers all before it.",
    ]
    assert explained(answers={"n1": none})[-1].startswith("none of them holds anything of the key")


def test_explain_tells_a_stand_in_from_an_owner_and_what_its_answer_is_worth() -> None:
    """R + W > N is about owners: with fewer than R of them it does not decide the read."""
    answer, quorum = {"version": [["n1", 1]], "current": True}, QuorumConfig()
    stand_ins = {"n5": "n3", "n4": "n2"}
    told = " ".join(explained(quorum, answers={"n1": answer, "n5": answer}, stand_ins=stand_ins))
    assert "n5, standing in for n3, answered with n1:1" in told
    assert "it counts owners, and only n1 of them answered in time" in told
    assert "whichever 2 of the 3 owners" not in told
    told = " ".join(explained(quorum, answers={"n1": answer, "n2": answer}, stand_ins=stand_ins))
    assert "whichever 2 of the 3 owners" in told
