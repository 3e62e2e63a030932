"""Tests for `kvctl batch`, on simulated nodes unless a test scripts a failure."""

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

import jsonschema
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvctl.cli.commands.batch_line import CLIENTS_MAX
from kvctl.cli.commands.schema import build_schema
from kvctl.cli.registration import all_commands
from kvctl.client.client import Client, simulated_connect
from kvctl.errors import ExitCode
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.cli.cli_run import Command, CommandResult
from tests.support.simulated_store import SimulatedStore, simulated_store


def line_codes(result: CommandResult) -> dict[int, int]:
    """Return the exit code of each line that failed in a batch with JSON output."""
    documents = [json.loads(line) for line in result.stderr.splitlines()]
    errors = sorted((document["error"] for document in documents), key=lambda error: error["code"])
    return {error["line"]: error["code"] for error in errors if "line" in error}


# ------------------------------------------------------------------ equivalence

KEYS = st.sampled_from(["a", "-b", "c 'd'\n", "lock"])
# On its own, `put KEY -` reads standard input.
VALUES = st.text("1-' \"\\\r\n#;é", max_size=3).filter(lambda value: value != "-")


def commands_like(*variants: str, operands: st.SearchStrategy) -> st.SearchStrategy[list[str]]:
    return st.builds(
        lambda start, words: [*start.split(), "--", *words], st.sampled_from(variants), operands
    )


COMMANDS = st.one_of(
    commands_like(
        *("put", "put --blind", "put --ttl 1h", "put --if-absent", "put -w 4", "put --dc west"),
        operands=st.tuples(KEYS, VALUES),
    ),
    commands_like("get", "del", "del --if-value 1", operands=st.lists(KEYS, max_size=3)),
    commands_like("incr", "incr --by -2", "incr --level each", operands=st.tuples(KEYS)),
    commands_like("set add", "set rm", operands=st.tuples(KEYS, VALUES, VALUES)),
)


@contextmanager
def new_store() -> Iterator[tuple[Command, SimulatedStore]]:
    with TemporaryDirectory() as home, pytest.MonkeyPatch.context() as patch:
        patch.setenv("KVCTL_HOME", home)
        with simulated_store(Path(home)) as store:
            yield Command(patch), store


def contents(store: SimulatedStore) -> dict[str, list[str]]:
    """Return each key's versions, without the dots and times that differ between runs."""
    return {
        result.text: sorted(
            repr((version.type, version.elements or version.value, version.expires_ms is None))
            for version in result.siblings
        )
        for result in store.client.scan(r="all")
    }


@pytest.mark.slow
@settings(max_examples=25)
@given(st.lists(COMMANDS, min_size=6, max_size=20), st.booleans())
def test_a_batch_leaves_the_same_data_as_separate_commands(
    commands: list[list[str]], keep_going: bool
) -> None:
    failures = {}
    script = ""
    with new_store() as (kvctl, store):
        for words in commands:
            if (keep_going or not failures) and (code := kvctl(*words).code):
                failures[script.count("\n") + 1] = code
            script += f"{shlex.join(words)}\n"
        expected = contents(store)
    with new_store() as (kvctl, store):
        options = ["--keep-going"] if keep_going else []
        result = kvctl("batch", "-o", "json", *options, stdin=script.encode())
        assert contents(store) == expected
    assert line_codes(result) == failures


# ------------------------------------------------------------------ input and output


def test_each_output_ends_with_one_newline(
    kvctl: Command, simulated: SimulatedStore, tmp_path: Path
) -> None:
    file = tmp_path / "commands"
    file.write_text(
        "put a 1\nkvctl put b ''\nkvctl -c demo put c $'3\\n'\n"
        "get a\nget b\nget c\nincr n\nset add s x y\nget s\nget a n"
    )
    assert kvctl("batch", str(file)) == (0, b"1\n\n3\n1\nx\ny\na\t1\nn\t1\n", "")


def test_a_dash_after_the_options_is_a_value(kvctl: Command, simulated: SimulatedStore) -> None:
    script = b"put -- - -\nput b -w 3 -- -\nput -- -- --help\nget -- - b --"
    assert kvctl("batch", stdin=script) == (0, b"-\t-\nb\t-\n--\t--help\n", "")


def test_a_line_overrides_options_only_for_itself(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    plain, document = kvctl("batch", "-o", "json", stdin=b"incr n -o plain\nincr n").lines
    assert (plain, document["total"]) == (1, 2)


def test_a_closed_output_does_not_stop_it(kvctl: Command, simulated: SimulatedStore) -> None:
    assert kvctl("batch", stdin=b"put a 1\nget a\nput b 2", closed=["stdout"]).code == 0
    assert simulated.stored_keys() == ["a", "b"]


@pytest.mark.parametrize("arguments", [(), ("absent",), (".",)], ids=str)
def test_unusable_input_is_a_usage_error(
    kvctl: Command, simulated: SimulatedStore, arguments: tuple[str, ...]
) -> None:
    assert kvctl("batch", *arguments).code == ExitCode.USAGE


def test_lines_share_a_bounded_number_of_clients(kvctl: Command, simulated: SimulatedStore) -> None:
    clients: list[Client] = []

    def connect(**options: object) -> Client:
        assert sum(not client.closed for client in clients) < CLIENTS_MAX
        clients.append(simulated.connect(**options))
        return clients[-1]

    script = "".join(f"incr n\nget n -r 3\nget n --timeout {10 + i}s\n" for i in range(8))
    with simulated_connect.holding(connect):
        assert kvctl("batch", stdin=script.encode()).code == 0
    assert [client.closed for client in clients] == [True] * (1 + 8)


def test_each_line_runs_in_its_own_data_center_and_at_its_own_level(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    script = b"""
        put a 1 --dc west --level local
        put b 1 --dc east --level local
        put c 1 --dc east --level each
    """
    results = kvctl("batch", "-o", "jsonl", stdin=script).lines
    acked = [sorted(result["acked"]) for result in results]
    assert acked == [["n3"], ["n1", "n2"], ["n1", "n2", "n3"]]


@pytest.mark.parametrize(
    "text",
    [
        *('{"a":"b","n":1}', '[1,"a"]', '"{"a": 1}"', '"{ "$ref": 1}"', "{'a':'b'}"),
        *("rock'n'roll", "O'Brien # it's a name"),
    ],
)
def test_a_line_whose_quotes_are_data_does_not_run(
    kvctl: Command, simulated: SimulatedStore, text: str
) -> None:
    script = f"\nput k {text}\nput after 1\n".encode()
    result = kvctl("batch", "-o", "json", "--keep-going", stdin=script)
    assert (result.code, line_codes(result), simulated.stored_keys()) == (4, {2: 2}, ["after"])


@pytest.mark.parametrize("ending", ["\n", "\r"])
@pytest.mark.parametrize(
    "text", ["O'Brien\nput b Li\nput c D'Arcy", "'tis\nput c D'Arcy", '12"\nput c 7"']
)
def test_a_quote_that_swallows_commands_stops_the_batch(
    kvctl: Command, simulated: SimulatedStore, text: str, ending: str
) -> None:
    script = f"\nput k {text}\nput after 1\n".replace("\n", ending).encode()
    result = kvctl("batch", "-o", "json", "--keep-going", stdin=script)
    assert (result.code, line_codes(result), simulated.stored_keys()) == (2, {2: 2}, [])


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        (r'"{\"a\":1}"', '{"a":1}'),
        ('{user}:"a b"', "{user}:a b"),
        ("'a\nput b c'", "a\nput b c"),
        ("prefix'a\nb'", "prefixa\nb"),
    ],
)
def test_deliberate_quoting_runs(
    kvctl: Command, simulated: SimulatedStore, text: str, stored: str
) -> None:
    result = kvctl("batch", "-q", stdin=f"put k {text}\n".encode())
    assert (result.code, result.stderr, simulated.values("k")) == (0, "", [stored.encode()])


@pytest.mark.parametrize("ending", [b"\r", b"\r\n", b"\n"])
def test_any_line_end_works_and_the_last_is_optional(
    kvctl: Command, simulated: SimulatedStore, ending: bytes
) -> None:
    result = kvctl("batch", stdin=ending.join([b"# seed data", b"put a 1", b"put b \\", b"2"]))
    assert (result.code, simulated.values("a"), simulated.values("b")) == (0, [b"1"], [b"2"])
    assert "warning" not in result.stderr


# ------------------------------------------------------------------ failures


@pytest.mark.parametrize(
    ("script", "options", "code", "failures", "keys"),
    [
        ("get a\nput b 1", "", 1, {1: 1}, []),
        ("put b 1\n\nget a\nput c 1", "", 4, {3: 1}, ["b"]),
        ("get a\nput b 1", "--keep-going", 4, {1: 1}, ["b"]),
        ("put lock 1 --if-value 2\nput b", "--keep-going", 1, {1: 1, 2: 2}, []),
        ("put a 'x\nput b 1\n", "--keep-going", 2, {1: 2}, []),
        ("put c 1\nput a 'x\nput b 1\n", "--keep-going", 4, {2: 2}, ["c"]),
        ("nonsense; 'x\nput b 1\n'\n", "--keep-going", 2, {1: 2}, []),
    ],
)
def test_failures_and_writes_determine_the_exit_code(
    kvctl: Command,
    simulated: SimulatedStore,
    *,
    script: str,
    options: str,
    code: int,
    failures: dict[int, int],
    keys: list[str],
) -> None:
    result = kvctl("batch", "-o", "json", *options.split(), stdin=script.encode())
    assert (result.code, line_codes(result), simulated.stored_keys()) == (code, failures, keys)
    for line in result.stderr.splitlines():
        jsonschema.validate(json.loads(line), build_schema("error"))


@pytest.mark.parametrize(
    ("error", "code", "mention"),
    [
        (UnavailableError("no quorum"), 1, "line 2 (exit code 3)"),
        (IndeterminateError("no reply"), 4, "line 2 (exit code 4)"),
        (RuntimeError("defect"), 4, "line 2 (exit code 74)"),
        (KeyboardInterrupt(), 130, "line 2"),
    ],
)
def test_a_failed_write_counts_unless_it_was_rejected(
    kvctl: Command, simulated: SimulatedStore, error: BaseException, code: int, mention: str
) -> None:
    with mock.patch.object(Client, "put", side_effect=error):
        result = kvctl("batch", "--keep-going", stdin=b"get a\nput a 1")
    assert result.code == code
    assert mention in result.stderr


def test_rejected_lines_have_no_effect(kvctl: Command, simulated: SimulatedStore) -> None:
    lines = [
        *("put k -", "put k - --", "put lock --if-value -- -", "put k $'a\\0b'", "put k v --help"),
        *("del --prefix k", "rm --prefix=k", "-c other del k", "del k --cluster=other -c demo"),
        *("del a && get k", "del a; get k", "del k > log", ";", "kvctl", "set", "''"),
    ]
    simulated.client.put("k", "old")
    result = kvctl("batch", "--keep-going", "-o", "json", stdin="\n".join(lines).encode())
    assert result.code == ExitCode.USAGE
    assert list(line_codes(result).values()) == [ExitCode.USAGE] * len(lines)
    assert simulated.values("k") == [b"old"]


@pytest.mark.parametrize(
    "line",
    [
        "exec -- touch ran",
        "update k -- touch ran",
        "resolve cart --merge 'touch ran'",
        "load records.jsonl --merge 'touch ran'",
    ],
)
def test_a_line_cannot_run_a_program(
    kvctl: Command,
    simulated: SimulatedStore,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    line: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delattr("os.execvpe")  # Otherwise, a regression would replace the test process.
    simulated.client.put("k", "v")
    simulated.write_siblings("cart", b"eggs", b"milk")
    Path("records.jsonl").write_bytes(kvctl("dump").stdout)
    script = "".join(f"{start}{line}\n" for start in ("", "kvctl ", "-q ", "-- "))
    result = kvctl("batch", "--keep-going", stdin=script.encode())
    assert result.code == ExitCode.USAGE
    assert result.stderr.count("is not available in a batch") == 4
    assert not Path("ran").exists()


@pytest.mark.slow
def test_only_data_commands_are_dispatched(kvctl: Command, simulated: SimulatedStore) -> None:
    script = "\n".join(command.path for command in all_commands())
    with mock.patch("kvctl.cli.commands.batch_line.run_command", return_value=None) as run:
        kvctl("batch", "--keep-going", stdin=script.encode())
    dispatched = {call.args[0].path for call in run.call_args_list}
    assert dispatched == {"put", "get", "del", "incr", "set add", "set rm"}
