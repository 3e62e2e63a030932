"""Tests for `get` and `del` with several keys, and for `get --wait`."""

from unittest import mock

import jsonschema
import pytest

from kvctl.cli.commands import delete_several
from kvctl.cli.commands.schema import build_schema
from kvctl.client import Client, ordered_reads
from kvctl.client.client import simulated_connect
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl_node.errors import IndeterminateError, UnavailableError
from tests.cli.cli_run import Command
from tests.support.simulated_store import SimulatedStore

LONG_KEY = "x" * 2000


def fill(store: SimulatedStore, *keys: str) -> None:
    with store.client.batch() as batch:
        batch.put_all((key, key.upper()) for key in keys)


# ------------------------------------------------------------------ get


def test_get_prints_what_separate_gets_would(kvctl: Command, simulated: SimulatedStore) -> None:
    fill(simulated, "a", "b\tc", "lock")
    simulated.client.increment("hits")
    simulated.client.set_add("tags", "x", "y")
    simulated.write_siblings("cart", b"eggs", b"milk")
    keys = ["tags", "a", "absent", "lock", "cart", "hits", "b\tc"]
    separate = [kvctl("get", "--with-key", key) for key in keys]
    result = kvctl("get", *keys * 10)
    assert result.code == ExitCode.CONFLICT
    assert result.stdout == b"".join(outcome.stdout for outcome in separate) * 10
    assert result.stderr == "".join(outcome.stderr for outcome in separate) * 10


@pytest.mark.parametrize("key", [LONG_KEY, "lock"], ids=["in the client", "on the node"])
def test_get_stops_at_the_first_error(kvctl: Command, simulated: SimulatedStore, key: str) -> None:
    fill(simulated, "a", "b", "c")
    result = kvctl("get", "--level", "local", "--dc", "west", "a", "b", key, "c", "y" * 2000)
    assert (result.code, result.text) == (ExitCode.USAGE, "a\tA\nb\tB\n")
    assert f"key '{key[:20]}" in result.stderr


@pytest.mark.parametrize(("size", "depths"), [(1, [64, 15]), (100, [30, 30, 19])])
def test_get_pipelines_fewer_reads_of_large_values(
    kvctl: Command, simulated: SimulatedStore, size: int, depths: list[int]
) -> None:
    simulated.client.put("k", b"v" * size)
    with (
        mock.patch.object(ordered_reads, "WINDOW_BYTES", 3000),
        mock.patch.object(Client, "batch", autospec=True, side_effect=Client.batch) as batch,
    ):
        assert kvctl("get", *["k"] * 80).text.count("\n") == 80
    assert [call.args[1] for call in batch.call_args_list] == depths


def test_get_waits_until_the_key_exists(kvctl: Command, simulated: SimulatedStore) -> None:
    with simulated.racing("get", lambda: simulated.client.put("k", "ready")):
        assert kvctl("get", "k", "--wait", "1m") == (0, b"ready", "")


def test_get_waits_through_an_outage(kvctl: Command, simulated: SimulatedStore) -> None:
    simulated.client.put("k", "")
    outcomes = [UnavailableError("no quorum"), simulated.client.get("k")]
    connect = mock.Mock(side_effect=[ClusterUnreachableError("not running"), simulated.client])
    with simulated_connect.holding(connect), mock.patch.object(Client, "get", side_effect=outcomes):
        assert kvctl("get", "k", "--wait", "1m") == (0, b"", "")


def test_a_timeout_distinguishes_absent_from_unknown(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    absent = kvctl("get", "k", "--wait", "1ms")
    simulated.stop("n1", "n2")
    unknown = kvctl("get", "k", "--wait", "1ms")
    assert absent.code == unknown.code == ExitCode.TIMED_OUT
    assert "does not exist" in absent.stderr
    assert "does not exist" not in unknown.stderr


@pytest.mark.parametrize("extra", ["other", "--explain", "--trace=spans", "--via=n9"])
def test_an_invalid_wait_fails_at_once(
    kvctl: Command, simulated: SimulatedStore, extra: str
) -> None:
    assert kvctl("get", "k", "--wait", "1m", extra).code == ExitCode.USAGE


# ------------------------------------------------------------------ del


def test_after_the_options_every_word_is_a_key(kvctl: Command, simulated: SimulatedStore) -> None:
    keys = ["node", "n1", "prefix", "--prefix", "--", "-", "lock"]
    fill(simulated, "kept", *keys)
    assert kvctl("del", "-q", "--", *keys, "absent", *keys) == (0, b"", "")
    assert simulated.stored_keys() == ["kept"]


@pytest.mark.parametrize(
    "line",
    [
        *("node k", "cluster k", "k prefix", "prefix k", "k prefix --", "k dry-run", "k \u2013w 3"),
        *("k a --context x", "k a --if-value K", "k a --if-revision 0", "k a --explain"),
        *("k a --dry-run", "k a --prefix k", "k a --via n9", "k a -w 4", "k a LONG"),
    ],
)
def test_a_rejected_del_deletes_nothing(
    kvctl: Command, simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    monkeypatch.setattr(delete_several, "BATCH_KEYS", 1)
    fill(simulated, "k")
    assert kvctl("del", *line.replace("LONG", LONG_KEY).split()).code == ExitCode.USAGE
    assert simulated.stored_keys() == ["k"]


def test_a_partial_del_lists_the_remaining_keys(
    kvctl: Command, simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delete_several, "BATCH_KEYS", 2)
    fill(simulated, "a", "lock", "b")
    simulated.stop("n1", "n2")
    local = ("--level", "local", "--dc", "west")
    assert kvctl("del", "a", "b").code == ExitCode.UNAVAILABLE
    result = kvctl("del", "a", "lock", "b", *local, "-o", "json")
    assert result.code == ExitCode.INDETERMINATE
    assert result.document == {"deleted": 1, "failed": ["lock", "b"], "unknown": []}
    jsonschema.validate(result.document, build_schema("del-keys"))
    assert kvctl("get", "a", "b", *local).text == "b\tB\n"


def test_an_unknown_outcome_is_listed_separately(kvctl: Command, simulated: SimulatedStore) -> None:
    errors = {b"a": UnavailableError("no quorum"), b"b\n": IndeterminateError("no reply")}
    with mock.patch.object(delete_several, "delete_keys", return_value=errors):
        result = kvctl("del", "a", "b\n")
    assert result.code == ExitCode.INDETERMINATE
    assert result.stderr.splitlines()[:2] == ["not deleted: a", "outcome unknown: b\\n"]


def test_deleting_node_names_points_to_node_rm(kvctl: Command, simulated: SimulatedStore) -> None:
    assert "`kvctl node rm n1 n2`" in kvctl("rm", "n1", "n2").stderr
    assert kvctl("rm", "--", "n1", "n2").stderr == ""


@pytest.mark.parametrize(
    ("line", "is_pipe", "is_rejected"),
    [
        ("del -", True, True),
        ("del a -", True, True),
        ("del -", False, False),
        ("del -- -", True, False),
        ("batch", True, False),
    ],
)
def test_deleting_a_dash_is_rejected_in_a_pipeline(
    kvctl: Command, simulated: SimulatedStore, line: str, is_pipe: bool, is_rejected: bool
) -> None:
    fill(simulated, "-")
    result = kvctl(*line.split(), piped=b"del -\n" if is_pipe else None)
    assert (result.code, "xargs" in result.stderr) == (2 * is_rejected, is_rejected)
    assert simulated.stored_keys() == ["-"] * is_rejected
