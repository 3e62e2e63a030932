"""Tests for reading and writing histories, including Jepsen's, and reporting invalid lines."""

import random
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kvctl.extensions.check import History, HistoryError, HistoryLine, Outcome, Result, check
from kvctl.extensions.check.history.jepsen import lines_to_edn
from kvctl.extensions.check.models import MODELS
from kvctl.extensions.check_runner.artifacts import RunDirectory
from tests.unit.extensions.check.history_builder import SingleCopyStore, make_history


def line(index: int = 0, process: str = "0", type: str = "invoke", f: str = "read") -> str:
    return (
        f'{{"index":{index},"process":{process},"type":"{type}","f":"{f}","key":"k","value":null,'
        f'"time":{index}}}\n'
    )


@pytest.mark.parametrize("ending", ["jsonl", "edn"])
@pytest.mark.parametrize("workload", sorted(MODELS))
def test_history_round_trips_through_a_file(workload: str, ending: str, tmp_path: Path) -> None:
    history = SingleCopyStore(random.Random(2), workload, keys=2).run(50)
    edn = "\n".join(lines_to_edn(history.lines)).encode()
    path = tmp_path / f"history.{ending}"
    path.write_bytes(history.to_json_lines() if ending == "jsonl" else edn)
    assert History.read(path).operations == history.operations


def test_operations_pair_invocations_with_completions_or_stay_open() -> None:
    history = make_history("0 invoke write a", "1 invoke read -", "1 ok read a", "2 invoke write b")
    write, read, incomplete = history.operations
    assert (write.outcome, write.completed) == (Outcome.INFO, None)
    assert (read.value, read.invoked, read.completed) == ("a", 1, 2)
    assert not write.precedes(read)
    assert read.precedes(incomplete)


@pytest.mark.sample(every=9, ci="all")
@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ('{"index":0', "line 1: invalid JSON (Input data was truncated"),
        (line(type="begin"), "line 1: type must be one of invoke, ok, fail, info (found 'begin')"),
        ('{"index":0}', "line 1: missing field 'process'"),
        (line() + line(1), "line 2: invocation while another operation is in flight (process 0"),
        (line(type="ok"), "line 1: completion without an invocation (read by process 0)"),
        (line() + line(1, type="ok", f="write"), "line 2: completion does not match its invoc"),
        (line() + line(0, process="1"), "line 2: indexes must increase (0 follows 0)"),
        pytest.param(
            line().replace("null", "[" * 1_000_000 + "]" * 1_000_000),
            "line 1: invalid JSON (",
            marks=pytest.mark.slow,
            id="nested too deeply",
        ),
        (
            line(process='"nemesis"').replace("null", '{"id":1,"hits":"x"}'),
            "line 1: invalid fault description (Expected `int`, got `str`",
        ),
    ],
)
def test_invalid_line_is_reported_with_its_cause(content: str, problem: str) -> None:
    with pytest.raises(HistoryError) as raised:
        History.parse(content.encode())
    assert raised.value.problems[0].startswith(problem)


def test_truncated_file_is_read_up_to_the_last_complete_line() -> None:
    complete = (line() + line(1, type="ok")).encode()
    for end in range(len(line()) + 1, len(complete) - 2):
        assert len(History.parse(complete[:end]).lines) == 1
    assert len(History.parse(complete[:-1]).lines) == 2
    with pytest.raises(HistoryError, match=r"^line 1: invalid JSON"):
        History.parse(b"?\n" + complete[:-5])
    with pytest.raises(HistoryError, match=r"^line 2: invalid JSON"):
        History.parse(complete[:-5] + b"\n")


DATA_FRAME_EXPORT = """
{"index": 0.0, "process": 0.0, "type": "invoke", "f": "write", "key": 7.0, "value": 3.0,
 "time": 1.5e3, "final": null, "node": null}
{"index": 1.0, "process": 0.0, "type": "ok", "f": "write", "key": 7, "value": 3.0, "time": "2000",
 "final": NaN}
"""
"""Lines exported from a data frame: one type per column, and null or NaN for missing values."""
MINIMAL_LINES = """
{"process": 0, "type": "invoke", "f": "write", "key": "7", "value": 3}
{"process": 0, "type": "ok", "f": "write", "key": "7", "value": 3}
"""


@pytest.mark.parametrize(
    ("written", "times"), [(DATA_FRAME_EXPORT, (1500, 2000)), (MINIMAL_LINES, (0, 1))]
)
@pytest.mark.parametrize("is_array", [False, True])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_histories_exported_by_other_tools_are_normalized(
    written: str, times: tuple[int, int], is_array: bool, encoding: str, tmp_path: Path
) -> None:
    file = tmp_path / "history.json"
    file.write_text(f"[{written.replace('}', '},')}]" if is_array else written, encoding)
    [operation] = History.read(file).operations
    assert (operation.invoked_ns, operation.completed_ns) == times
    assert (operation.invoked, operation.completed, operation.process) == (0, 1, 0)
    assert (operation.key, repr(operation.value), operation.final) == ("7", "3", False)


def test_every_invalid_line_is_listed_and_the_message_names_the_cause_once() -> None:
    with pytest.raises(HistoryError) as raised:
        History.parse(line() + "".join(f"?{number}\n" for number in range(25)))
    assert len(raised.value.problems) == 25
    assert raised.value.message.startswith("25 lines (2, 3, 4, 5, 6, ...): invalid JSON")
    assert raised.value.message.count("invalid JSON") == 1


REGISTER_WITH_CAS = """
{:process 0, :type :invoke, :f :write, :value 0}
{:process 0, :type :ok,     :f :write, :value 0}
{:process 1, :type :invoke, :f :cas,   :value [0 2]}
{:process 2, :type :invoke, :f :read,  :value nil}
{:process 1, :type :ok,     :f :cas,   :value [0 2]}
{:process 2, :type :ok,     :f :read,  :value %s}  ; during the swap: either value
{:process :nemesis, :type :info, :f :start, :value nil}
{:process 2, :type :invoke, :f :read,  :value nil}
{:process 2, :type :ok,     :f :read,  :value %s}
"""


@pytest.mark.parametrize(
    ("during", "after", "result"),
    [
        (0, 2, Result.VALID),
        (2, 2, Result.VALID),
        (2, 0, Result.INVALID),
        (0, 0, Result.INVALID),
    ],
)
def test_jepsen_single_register_history_is_checked(during: int, after: int, result: Result) -> None:
    history = History.parse(REGISTER_WITH_CAS % (during, after))
    assert check(history, "register", promised=["linearizability"]).result is result


@pytest.mark.parametrize(
    ("lines", "written"),
    [
        (("append a", "read [a]"), (':txn, :value [[:append "k" "a"]]', ':value [[:r "k" ["a"]]]')),
        (("write a", "read a"), (':txn, :value [[:w "k" "a"]]', ':value [[:r "k" "a"]]')),
        (("write a", "read a,b"), (":type :ok", ":type :fail")),  # Elle has no siblings
        (("write a", "delete -"), (':write, :value ["k" "a"]', ':delete, :value ["k" nil]')),
    ],
)
def test_edn_export_uses_elle_or_independent_key_format(
    lines: tuple[str, str], written: tuple[str, str]
) -> None:
    history = make_history(*(f"0 {kind} {line}" for line in lines for kind in ("invoke", "ok")))
    ends = list(lines_to_edn(history.lines))[1::2]
    assert all(part in end for part, end in zip(written, ends, strict=True)), ends


def test_edn_with_tags_sets_escapes_and_comments_is_read() -> None:
    text = r"""[#jepsen.history.Op{:index 0, :process 0, :type :invoke, :f :add, :value "a\"b"}
    #_ignored ; nothing
    #_ #_ {:process 9} #a/tag [1 #_2] #_"}"
    {:index 1 :process 0 :type :ok :f :add :value "a\"b"}]"""
    [added] = History.parse(text).operations
    assert added.value == 'a"b'


@pytest.mark.parametrize(
    ("written", "read", "result"),
    [
        ("#{1 2}", "#{2 1}", Result.VALID),
        ("[1 2]", "[2 1]", Result.INVALID),
        (r"\(", r"\(", Result.VALID),
        ("true", "1", Result.INVALID),
        ("{[1] 2, nil 3}", "{nil 3, [1] 2}", Result.VALID),
        ("{:a [1 {[2 [3]] {}}]}", "{:a [1]}", Result.INVALID),
        (r'"\ud800"', r'"\ud800"', Result.VALID),
    ],
)
def test_value_equality_follows_clojure(written: str, read: str, result: Result) -> None:
    text = f"""{{:process 0, :type :invoke, :f :write, :value {written}}}
    {{:process 0, :type :ok, :f :write, :value {written}}}
    {{:process 0, :type :invoke, :f :read}} {{:process 0, :type :ok, :f :read, :value {read}}}"""
    history = History.parse(text)
    assert check(history, "register").result is result
    round_tripped = History.parse(history.to_json_lines())
    assert check(round_tripped, "register").result is result


def test_out_of_order_jepsen_timestamps_are_clamped() -> None:
    text = """{:process 0, :type :invoke, :f :write, :value 1, :time 20}
    {:process 1, :type :invoke, :f :read, :time 10}
    {:process 0, :type :ok, :f :write, :value 1, :time 30}"""
    assert [line.time for line in History.parse(text).lines] == [20, 20, 30]


def test_line_type_may_be_a_plain_string() -> None:
    types: list[Any] = ["invoke", "ok"]
    lines = [
        HistoryLine(
            index=index, process=0, type=line_type, f="write", key=None, value=1, time=index
        )
        for index, line_type in enumerate(types)
    ]
    [operation] = History(lines).operations
    assert operation.outcome is Outcome.OK
    invalid_type: Any = "done"
    with pytest.raises(HistoryError, match=r"line 2: type must be .*found 'done'"):
        History([lines[0], msgspec.structs.replace(lines[1], type=invalid_type)])


TWO_KEYS = """
{:process 0, :type :invoke, :f :txn, :value [[:append 5 1] [:r 6 nil]]}
{:process 1, :type :invoke, :f :txn, :value [[:append 6 1] [:append 6 2]]}
{:process 1, :type :%s,     :f :txn, :value [[:append 6 1] [:append 6 2]]}
{:process 0, :type :ok,     :f :txn, :value [[:append 5 1] [:r 6 [1 2]]]}
{:process 0, :type :invoke, :f :txn, :value [[:r 5 nil] [:r 6 nil] [:r 7 nil]]}
{:process 0, :type :ok,     :f :txn, :value [[:r 5 %s] [:r 6 [1 2]] [:r 7 nil]]}
"""


@pytest.mark.parametrize(
    ("end", "read", "result"),
    [
        ("ok", "[1]", Result.VALID),
        ("info", "[1]", Result.VALID),
        ("ok", "[]", Result.INVALID),
        ("fail", "[1]", Result.INVALID),
    ],
)
def test_each_key_of_a_transaction_is_checked(end: str, read: str, result: Result) -> None:
    history = History.parse(TWO_KEYS % (end, read))
    assert check(history, "append", promised=["linearizability", "refusals"]).result is result
    round_tripped = History.parse("\n".join(lines_to_edn(history.lines)))
    assert [str(op) for op in round_tripped.operations] == [str(op) for op in history.operations]


def test_transaction_may_omit_fields_that_elle_does_not_need() -> None:
    text = """[{:type :invoke :value []} {:type :ok :value []}
        {:type :invoke :value [[:append :x 1]]} {:type :ok :value [[:append :x 1]]}]"""
    [operation] = History.parse(text).operations
    assert (operation.process, operation.f, operation.key, operation.value) == (0, "append", "x", 1)


TXN_INVOCATION = "{:process 0, :type :invoke, :f :txn, :value [[:append 5 1] [:r 6 nil]]}"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        *((text, None) for text in ("{:a", "{:a}", "[1)", "]", "{:process 0}", '"', "[" * 5000)),
        (
            TXN_INVOCATION + "{:process 0, :type :ok, :f :txn, :value [[:append 5 1]]}",
            "transaction differs",
        ),
        (TXN_INVOCATION + "{:process 0, :type :ok, :f :txn, :value [[:r 6]]}", "transaction steps"),
        (TXN_INVOCATION + "{:process 0, :type :ok, :f :txn, :value 7}", "transaction steps"),
    ],
)
def test_invalid_edn_raises_history_error(text: str, problem: str | None) -> None:
    with pytest.raises(HistoryError, match=problem):
        History.parse(text)


def test_edn_export_writes_a_separate_history_per_key(
    tmp_path: Path,
) -> None:
    history = History.parse(
        """{:process 0, :type :invoke, :f :add, :value ["a" 1]}
        {:process :nemesis, :type :info, :f :kill, :value nil}
        {:process 1, :type :invoke, :f :add, :value ["../b" 2]}
        {:process 0, :type :ok, :f :add, :value ["a" 1]}"""
    )
    RunDirectory(tmp_path).write_edn(history)
    written = sorted((tmp_path / "independent").glob("*/history.edn"))
    assert [path.parent.name for path in written] == ["%2E%2E%2Fb", "a"]
    invocation, fault, completion = written[1].read_text().splitlines()
    assert invocation.startswith("{:index 0, :type :invoke, :process 0, :f :add, :value 1,")
    assert ":process :nemesis" in fault
    assert completion.startswith("{:index 2, :type :ok,")
