"""Tests for `watch` and `why` with sampling off, so that nodes log every write."""

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial

import pytest

from kvctl.api import Cluster
from kvctl.cli.watch.feed import ChangeFeed, parse_position
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

WRITE_COUNT = 500
CONFIG = ClusterConfig(
    nodes=tuple(NodeSpec(name) for name in ("n1", "n2")),
    quorum=QuorumConfig(2, 2, 2),
    limits=LimitsConfig(writes_told_per_s=0),
)


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    with Cluster(config=CONFIG) as cluster:
        yield cluster


@pytest.fixture
def cluster(running: Cluster, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setenv("KVCTL_HOME", str(running.home))
    return running


def current_position(cluster: Cluster) -> str:
    with closing(ChangeFeed(cluster.directory, None)) as feed:
        return feed.position


def test_watch_reports_each_write_once_across_node_and_watch_restarts(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = Command(monkeypatch)

    def watch(after: str, count: int, *options: str) -> list[dict[str, object]]:
        arguments = ("watch", "--after", after, "--limit", str(count), "-o", "jsonl", *options)
        return command(*arguments).lines

    start = current_position(cluster)
    with cluster.client() as client:
        with client.batch() as batch:
            batch.put_all((f"k{number}", b"v") for number in range(WRITE_COUNT))
        client.put("user:1", "alice")
        client.delete("k7")
        changes = watch(start, WRITE_COUNT // 2, "--keys-only")
        changes += watch(str(changes[-1]["position"]), WRITE_COUNT - len(changes), "--keys-only")
        assert sorted(str(change["key"]) for change in changes) == sorted(
            f"k{n}" for n in range(WRITE_COUNT)
        )
        assert all(change["now"] is None for change in changes)

        cluster.restart("n1")
        client.put("user:2", "\tbob")
    after = str(changes[-1]["position"])
    users = watch(after, 2, "user:")
    assert [(change["key"], change["op"], change["sure"]) for change in users] == [
        ("user:1", "put", True),
        ("user:2", "put", True),
    ]
    assert users[0]["now"][0]["value"] == "alice"  # type: ignore[index]
    plain = command("watch", "--after", after, "--limit", "3", "-o", "plain").text
    assert plain == "put\tuser:1\talice\ndel\tk7\t\nput\tuser:2\t\\tbob\n"

    lost = command("watch", "--after", "n1:0:9,n2:1:1", "--limit", "1")
    assert (lost.code, lost.text) == (1, "")
    assert "missed some events from n1" in lost.stderr
    lost = command("watch", "--after", "n1:99:1,n2:1:1", "--limit", "1")
    assert (lost.code, lost.text) == (1, "")
    assert "ahead of the event log of n1" in lost.stderr


def test_exact_follows_one_key(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    command, start = Command(monkeypatch), current_position(cluster)
    with cluster.client() as client:
        for key in ("job:10", "job:1"):
            client.put(key, "v")
    for options in (("--after", start, "--limit", "1"), ("--initial", "--for", "1ms")):
        assert command("watch", "job:1", "--exact", *options).text == "put\tjob:1\tv\n"
    assert command("watch", "--exact", "--for", "1ms").code == 2


def test_only_an_outdated_last_line_causes_a_warning(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    command, start = Command(monkeypatch), current_position(cluster)
    with cluster.client() as client:
        client.put("flag", "old")
        client.delete("flag")
        client.put("flag", "new")
    assert "key exists" in command("watch", "--after", start, "--limit", "2").stderr
    assert not command("watch", "--after", start, "--limit", "3").stderr


def test_a_running_watch_warns_about_a_put_that_has_expired(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    command, start = Command(monkeypatch), current_position(cluster)
    assert command("put", "brief", "v", "--ttl", "50ms").code == 0
    wait_until(lambda: command("get", "brief").code == 1)
    monkeypatch.setattr("kvctl.cli.watch.discrepancies.LATER_LINE_WAIT_S", 0)
    monkeypatch.setattr("kvctl.cli.watch.discrepancies.OutdatedLines.close", lambda _: None)

    def interrupt_when_idle(seconds: float) -> None:
        if seconds:
            raise KeyboardInterrupt

    monkeypatch.setattr("kvctl.cli.commands.watch.sleep_while_stdout_open", interrupt_when_idle)
    assert "has expired" in command("watch", "--after", start).stderr


def test_a_wipe_causes_a_warning(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    start = current_position(cluster)
    cluster.wipe(*cluster.nodes)
    cluster.wait("ready")
    warnings = Command(monkeypatch)("watch", "--after", start, "--for", "1ms").stderr
    assert "n1 was wiped" in warnings and "n2 was wiped" in warnings


def remove_the_only_holder(cluster: Cluster) -> None:
    cluster.kill("n2")
    with cluster.client() as client:
        client.put("k", "new", w=1)
    cluster.kill("n1")
    cluster.start("n2")
    cluster.remove_node("n1", lost=True, force=True)


@pytest.mark.parametrize(
    ("action", "error"),
    [
        pytest.param(Cluster.reset, "was reset", id="reset"),
        pytest.param(lambda cluster: cluster.wipe("n1"), "", id="wipe one", marks=pytest.mark.ci),
        pytest.param(lambda cluster: cluster.wipe("n1,n2"), "last copy", id="wipe all"),
        pytest.param(remove_the_only_holder, "last copy", id="remove", marks=pytest.mark.ci),
    ],
)
def test_a_running_watch_fails_only_if_keys_are_erased(
    action: Callable[[Cluster], object], error: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cluster(config=CONFIG) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        put = partial(client.put, "k", "v")
        steps = iter([put, partial(action, cluster), put])

        def step_when_idle(seconds: float) -> None:
            if seconds:
                next(steps, lambda: None)()

        monkeypatch.setattr("kvctl.cli.commands.watch.sleep_while_stdout_open", step_when_idle)
        result = Command(monkeypatch)("watch", "--limit", "2", "--keys-only")
    assert (result.code, error in result.stderr) == (1 if error else 0, True)


@pytest.mark.usefixtures("cluster")
def test_why_reports_siblings_and_the_tombstone_of_a_deleted_key(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    command = Command(monkeypatch)
    for value in ("milk", "bread"):
        assert command("put", "biography", value, "--blind").code == 0
    history = command("why", "biography").text
    assert history.startswith("Key 'biography' has 2 siblings: ") and "a blind write" in history
    assert command("del", "biography").code == 0
    assert "Key 'biography' was deleted by " in command("why", "biography").text
    assert command("why", "never-written").code == 1
    assert command("put", "visit", "brief", "--ttl", "100ms").code == 0
    wait_until(lambda: command("get", "visit").code == 1)
    history = command("why", "visit").text
    assert "Key 'visit' has expired." in history


@pytest.mark.sample(every=6, ci="all")
@pytest.mark.parametrize("wrong", ["", "n1", "n1:1", "n1:1:x", "n1:1:1,", f"n1:1:{'9' * 5000}"])
def test_invalid_position_is_rejected(wrong: str) -> None:
    with pytest.raises(InvalidRequestError, match="invalid watch position"):
        parse_position(wrong)
