"""Tests for nodes that an earlier release started and that are still running after an upgrade."""

from __future__ import annotations

import pytest

from kvctl.api import Cluster
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.home import Home
from kvctl.cluster.processes import spawn, version_skew
from kvctl.cluster.processes.version_skew import CURRENT_RELEASE, Release
from kvctl.engine.caller import Caller
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterUnreachableError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import find_background_processes, terminate_processes
from kvctl_node import VERSION
from kvctl_node.storage.migrations import FORMAT_VERSION

EARLIER_VERSION = "0.2.9"


def restart_with(
    release: Release, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, *nodes: str
) -> None:
    """Restart nodes (default: all) as if another release had started them."""
    with monkeypatch.context() as earlier:
        earlier.setattr(spawn, "CURRENT_RELEASE", release)
        earlier.setattr(version_skew, "CURRENT_RELEASE", release)
        cluster.restart(*nodes)


def test_nodes_of_another_version_are_reported_until_restarted(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path
) -> None:
    restart_with(Release(EARLIER_VERSION, CURRENT_RELEASE.protocol), two_nodes, monkeypatch, "n2")
    assert [node.state for node in two_nodes.status().nodes] == ["up"] * 2
    assert [node.reason for node in two_nodes.status().nodes] == [
        "",
        f"still running kvctl {EARLIER_VERSION}; run `kvctl restart --all` to switch versions",
    ]
    (warning,) = two_nodes.up().warnings
    assert warning.startswith(f"n2 still runs kvctl {EARLIER_VERSION}; run `kvctl restart --all")
    findings = {finding.kind: finding.fixable for finding in Home(two_nodes.home).doctor()}
    assert findings["other_version"] is False
    warnings = []
    watched = Cluster(name=two_nodes.name, home=two_nodes.home, caller=Caller(warn=warnings.append))
    watched.backup(tmp_path / "before")
    two_nodes.restart("n2")
    watched.backup(tmp_path / "after")
    [warning] = warnings
    assert warning.startswith(f"n2 still runs kvctl {EARLIER_VERSION}, so the backup may lack")
    assert not any(node.reason for node in two_nodes.status().nodes)


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("has_older_layout", [True, False])
def test_first_write_replaces_a_scheduled_action_process_of_an_earlier_release(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, has_older_layout: bool
) -> None:
    """Upgrading a cluster must replace the background process that enforces its TTL.

    If the earlier release's process kept running, it would be unable to open the upgraded cluster,
    so the cluster would never be stopped.
    """
    two_nodes.up(UpOptions(ttl_s=600))
    [earlier] = find_background_processes(two_nodes.directory.path)
    monkeypatch.setattr(ClusterDirectory, "written_by", lambda _: EARLIER_VERSION)
    monkeypatch.setattr(ClusterDirectory, "has_older_layout", lambda _: has_older_layout)
    two_nodes.restart("n1")
    [waiting] = find_background_processes(two_nodes.directory.path)
    terminate_processes([waiting])
    assert waiting.pid != earlier.pid and waiting.nonce == earlier.nonce


@pytest.mark.long
def test_first_node_of_a_rolling_upgrade_locks_out_earlier_releases(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_with(Release(EARLIER_VERSION, CURRENT_RELEASE.protocol), two_nodes, monkeypatch)
    marker, earlier_pid = two_nodes.directory.format_path, two_nodes.running_pids()["n2"]
    marker.write_text("2\n")
    two_nodes.status()
    assert marker.read_text() == "2\n", "reading must not upgrade the cluster"
    two_nodes.restart("n1", rolling=True)
    assert int(marker.read_text()) == FORMAT_VERSION
    assert two_nodes.running_pids()["n2"] == earlier_pid
    assert two_nodes.client().put("key", b"value", w="all").acked


@pytest.mark.long
def test_single_node_cannot_restart_among_nodes_with_an_incompatible_protocol(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_with(Release(EARLIER_VERSION, "1"), two_nodes, monkeypatch)
    before = two_nodes.running_pids()
    message = f"still runs? kvctl {EARLIER_VERSION}, whose protocol is incompatible with {VERSION}"
    for change in (two_nodes.restart, two_nodes.wipe):
        with pytest.raises(ClusterUnreachableError, match=message):
            change("n1")
    with pytest.raises(ClusterUnreachableError, match=message):
        two_nodes.up()
    monkeypatch.setattr(
        BuiltinEngine, "wait", lambda *_, **__: pytest.fail("must not wait for them")
    )
    with pytest.raises(ClusterUnreachableError, match=message):
        two_nodes.restart(rolling=True)
    assert two_nodes.running_pids() == before
    two_nodes.restart()
    assert two_nodes.up().warnings == ()
