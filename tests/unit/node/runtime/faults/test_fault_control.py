"""Tests for setting, persisting and lifting link faults by command, fault file and expiry."""

import math
import os
import random
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node import server
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError, StorageError
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import FAULT_LIFT, LiftRequest, NoArguments
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin
from kvctl_node.protocol.host_fault import MACHINE_FAULT
from kvctl_node.protocol.link_fault import FAULTS_MAX, LinkFault, decode_faults, encode_faults
from kvctl_node.runtime.faults import host_faults
from kvctl_node.runtime.faults.fault_control import FILE_POLL_INTERVAL_S, FaultControl
from kvctl_node.runtime.faults.host_faults import HostFaults, SystemClock
from kvctl_node.runtime.faults.link_faults import LinkFaults

CUT = {"id": "f1", "kind": "link", "links": [["n1", "n2"]], "drop": True}
SLOW = {"id": "f2", "kind": "link", "links": [["n1", "n3"]], "delay_ms": 5}


class ManualClock(SystemClock):
    wall_ms = 0

    def now(self) -> Instant:
        return Instant(0.0, self.wall_ms + self.ahead_ms)


class Rig:
    """The fault-injection state of one node process."""

    def __init__(self, home: Path) -> None:
        self.path = home / FAULTS_FILE
        self.events: list[tuple[str, dict[str, Any]]] = []
        self.healed: list[str] = []
        self.faults = LinkFaults("n1", random.Random(0))
        self.clock = ManualClock()
        self.host = HostFaults(self.clock, lambda: 1000, ["commit"], "commit")
        self.control = FaultControl(
            self.faults,
            "n1",
            home,
            host=self.host,
            record=lambda event: self.events.append((event.kind, event.details())),
            on_link_healed=lambda peer, _: self.healed.append(peer),
        )
        self.control.load()
        self.now_s = 100.0

    @property
    def ids(self) -> list[str]:
        return [fault.id for fault in self.faults.reports()]

    @property
    def persisted_ids(self) -> list[str]:
        return [fault.id for fault in decode_faults(self.path.read_bytes())]

    def at(self, wall_ms: int) -> Instant:
        self.clock.wall_ms = wall_ms
        return Instant(self.now_s, self.clock.now().wall_ms)

    def set(self, document: dict[str, Any]) -> None:
        self.control.on_set_command(msgspec.convert(document, LinkFault), self.at(0))

    def tick(self, wall_ms: int = 0) -> None:
        """Advance the clock far enough that the fault file is polled."""
        self.now_s += FILE_POLL_INTERVAL_S
        self.control.on_tick(self.at(wall_ms))


def write_fault_file(path: Path, *documents: dict[str, Any]) -> None:
    """Replace the fault file, as kvctl does when the node is unresponsive."""
    temporary = path.with_name("draft")
    faults = [
        LinkFault(**{**document, "links": tuple(map(tuple, document["links"]))})
        for document in documents
    ]
    temporary.write_bytes(encode_faults(faults))
    temporary.replace(path)


def test_hit_count_survives_update_reload_and_restart(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.set(CUT)
    rig.faults.plan_delivery("n2", [1, 2])
    rig.tick()
    assert len(rig.events) == 1, "the node's own write must not emit an event"
    rig.set({**CUT, "links": [["n1", "n2"], ["n1", "n4"]]})
    rig.faults.plan_delivery("n4", [1])
    write_fault_file(rig.path, CUT, SLOW)
    rig.tick()
    rig.control.close()
    assert [(fault.id, fault.hits) for fault in Rig(tmp_path).faults.reports()] == [
        ("f1", 3),
        ("f2", 0),
    ]


def test_set_and_lift_are_persisted_before_reply(
    tmp_path: Path,
) -> None:
    first = Rig(tmp_path)
    first.set(CUT)
    first.set(SLOW)
    assert first.persisted_ids == Rig(tmp_path).ids == ["f1", "f2"]
    first.faults.plan_delivery("n2", [1])
    (lifted,) = first.control.on_lift_command(LiftRequest("f1"), first.at(0)).lifted
    assert (lifted.id, lifted.hits) == ("f1", 1)
    assert Rig(tmp_path).ids == ["f2"]
    first.control.on_lift_command(LiftRequest(), first.at(0))
    assert not first.path.exists()


def test_expired_fault_stays_lifted_after_restart(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.set({**CUT, "expires_ms": 5000})
    rig.control.on_tick(rig.at(2000))
    assert rig.control.next_s() == rig.now_s + 3.0
    rig.control.on_tick(rig.at(4999))
    assert rig.ids == ["f1"]
    rig.control.on_tick(rig.at(5000))
    assert rig.ids == []
    assert rig.control.next_s() == math.inf
    assert Rig(tmp_path).ids == []
    assert rig.events[-1] == (
        "fault_lifted",
        {"fault": "f1", "fault_kind": "link", "hits": 0, "by": "expired"},
    )


def test_fault_file_changes_apply_at_next_poll(
    tmp_path: Path,
) -> None:
    rig = Rig(tmp_path)
    write_fault_file(rig.path, CUT, SLOW)
    rig.control.on_tick(rig.at(0))
    assert rig.ids == ["f1", "f2"]
    write_fault_file(rig.path, SLOW)
    rig.control.on_tick(rig.at(0))
    assert rig.ids == ["f1", "f2"], "the file is not polled on every turn"
    rig.tick()
    assert rig.ids == ["f2"]
    rig.path.unlink()
    rig.tick()
    assert rig.ids == []
    assert [kind for kind, _ in rig.events] == ["fault_set"] * 2 + ["fault_lifted"] * 2


def test_link_is_reported_as_healed_once_nothing_cuts_it(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.set({**CUT, "links": [["n1", "n2"], ["n4", "n1"], ["client", "n1"]]})
    rig.set({**CUT, "id": "f3", "expires_ms": 5000})
    rig.set(SLOW)
    rig.control.on_lift_command(LiftRequest("f1"), rig.at(0))
    rig.tick()
    assert rig.healed == ["n4"], "f3 still cuts the link to n2"
    rig.tick(5000)
    assert rig.healed == ["n4", "n2"]
    rig.path.unlink()
    rig.tick(5000)
    assert rig.healed == ["n4", "n2", "n3"]


def test_server_loads_saved_faults_and_probes_a_link_once_it_is_healed(tmp_path: Path) -> None:
    cluster = SimulatedCluster(2, r=1, w=1)
    node, faults = cluster.node("n1"), LinkFaults("n1", random.Random(0))
    write_fault_file(tmp_path / FAULTS_FILE, CUT)
    host = HostFaults(ManualClock(), lambda: 1000, ["commit"], "commit")
    control = server._control_faults(node, tmp_path, faults, host)
    assert [*faults.cut_peers()] == ["n2"]
    assert cluster.command("n1", MACHINE_FAULT).hits == 0
    cluster.command("n1", FAULT_LIFT, id="f1")
    assert "fault_lifted" in {kind for _, kind, _ in cluster.events}
    control.on_tick(cluster.now)
    assert node.snapshot(cluster.now).peers["n2"].unanswered_ms == 0


def test_corrupt_fault_file_is_moved_aside_and_ignored(tmp_path: Path) -> None:
    (tmp_path / FAULTS_FILE).write_bytes(b"{half")
    rig = Rig(tmp_path)
    assert rig.ids == []
    assert not rig.path.exists()
    assert (tmp_path / "faults.damaged").read_bytes() == b"{half"
    rig.tick()
    rig.set(CUT)
    assert rig.persisted_ids == ["f1"]


def test_unwritable_fault_file_blocks_set_but_not_lift(
    tmp_path: Path,
) -> None:
    home = tmp_path / "home"
    home.mkdir()
    rig = Rig(home)
    rig.set(CUT)
    rig.set(SLOW)
    (home / f".{FAULTS_FILE}.{os.getpid()}").mkdir()  # blocks the temporary file of a save
    with pytest.raises(StorageError, match="cannot write"):
        rig.set({**CUT, "id": "f3"})
    assert rig.ids == ["f1", "f2"]
    with pytest.raises(StorageError) as raised:
        rig.control.on_lift_command(LiftRequest("f1"), rig.at(0))
    assert "return after a restart" in raised.value.hint
    assert rig.ids == ["f2"]


def test_unrelated_fault_and_fault_over_limit_are_rejected(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(InvalidRequestError, match="does not affect any link to or from n1"):
        rig.set({**CUT, "links": [["n2", "n3"]]})
    for number in range(FAULTS_MAX):
        rig.set({**CUT, "id": f"f{number}"})
    rig.set({**SLOW, "id": "f0"})
    with pytest.raises(InvalidRequestError, match="already has"):
        rig.set({**CUT, "id": "more"})


def test_fault_commands_return_plain_data(tmp_path: Path) -> None:
    rig, admin = Rig(tmp_path), AdminCommands()
    rig.control.register(admin)
    for command, arguments in (("fault_set", CUT), ("faults", {}), ("fault_lift", {"id": "f1"})):
        done = admin.run(ClientAdmin(1, command, arguments), rig.at(0))
        assert isinstance(done, AdminDone)
        (document,) = done.result["lifted" if command == "fault_lift" else "faults"]
        assert (document["id"], document["drop"]) == ("f1", True)
        assert list(map(list, document["links"])) == [["n1", "n2"]]
    empty = AdminDone(2, {"faults": (), "hidden": ()})
    assert admin.run(ClientAdmin(2, "faults", {}), rig.at(0)) == empty


@pytest.mark.parametrize("command", ["list", "set", "lift"])
def test_command_sees_heal_written_during_pause(tmp_path: Path, command: str) -> None:
    rig = Rig(tmp_path)
    rig.set(CUT)
    rig.set(SLOW)
    write_fault_file(rig.path, SLOW)  # The command then arrives before the next poll.
    if command == "list":
        rig.control.on_list_command(NoArguments(), rig.at(0))
    elif command == "set":
        rig.set(SLOW)
    else:
        rig.control.on_lift_command(LiftRequest("f3"), rig.at(0))
    assert rig.ids == rig.persisted_ids == ["f2"]


def host_fault(fault_id: str, **effect: Any) -> dict[str, Any]:
    return {"id": fault_id, "kind": "clock", "links": [], "nodes": ["n1", "n2"], **effect}


def test_host_faults_combine_and_survive_a_restart(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.set(host_fault("f1", skew_ms=500))
    rig.set(host_fault("f2", skew_ms=-200))
    rig.set(host_fault("f3", disk_full=True))
    rig.set(host_fault("f4", disk_delay_ms=1))
    rig = Rig(tmp_path)
    rig.host.on_step("commit")
    assert (rig.clock.ahead_ms, rig.host.free_bytes()) == (300, 0)
    lifted = rig.control.on_lift_command(LiftRequest(""), rig.at(0)).lifted
    assert [fault.hits for fault in lifted] == [0, 0, 1, 1]
    assert (rig.clock.ahead_ms, rig.host.free_bytes()) == (0, 1000)


def test_a_slow_disk_does_not_delay_its_own_acknowledgment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig, delays_s = Rig(tmp_path), []
    monkeypatch.setattr(host_faults, "time", SimpleNamespace(sleep=delays_s.append))
    rig.host.current_turn = lambda: len(delays_s)
    rig.set(host_fault("f1", disk_delay_ms=2000))
    rig.host.on_step("commit")
    rig.set(host_fault("f2", disk_delay_ms=3000))
    rig.host.on_step("commit")
    rig.host.on_step("commit")
    assert delays_s == [0, 2, 5]
    assert [fault.hits for fault in rig.faults.reports()] == [2, 1]


@pytest.mark.parametrize("skew_ms", [3_600_000, -3_600_000])
def test_skew_does_not_change_when_a_fault_expires(tmp_path: Path, skew_ms: int) -> None:
    rig = Rig(tmp_path)
    rig.set(host_fault("f1", skew_ms=skew_ms, expires_ms=5000))
    rig.tick(4999)
    assert rig.clock.ahead_ms == skew_ms
    rig.tick(5000)
    assert (rig.ids, rig.clock.ahead_ms) == ([], 0)


def test_skew_that_expired_while_the_node_was_down_never_applies(tmp_path: Path) -> None:
    write_fault_file(tmp_path / FAULTS_FILE, host_fault("f1", skew_ms=500, expires_ms=0))
    assert Rig(tmp_path).clock.ahead_ms == 0


HIDDEN_CUT = {**CUT, "hidden": True, "injected_ms": 7}


def test_a_hidden_fault_has_one_event_when_it_is_revealed_and_none_before(tmp_path: Path) -> None:
    first = Rig(tmp_path)
    first.set(HIDDEN_CUT)
    restarted = Rig(tmp_path)
    restarted.set({**HIDDEN_CUT, "links": [["n1", "n2"], ["n1", "n4"]]})
    restarted.set(SLOW)
    assert [fields["fault"] for _, fields in (*first.events, *restarted.events)] == ["f2"]
    listed = restarted.control.on_list_command(NoArguments(), restarted.at(0))
    assert [[fault.id for fault in part] for part in (listed.faults, listed.hidden)] == [
        ["f2"],
        ["f1"],
    ]

    restarted.faults.plan_delivery("n2", [1])
    restarted.set({**CUT, "links": [["n1", "n2"], ["n1", "n4"]]})
    [(kind, fields)] = restarted.events[1:]
    assert (kind, fields["links"], fields["injected_ms"]) == ("fault_set", ["n1>n2", "n1>n4"], 7)


def test_a_link_that_a_hidden_fault_still_cuts_is_not_reported_as_healed(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.set(HIDDEN_CUT)
    rig.set({**CUT, "id": "f2"})
    rig.control.on_lift_command(LiftRequest("f2"), rig.at(0))
    rig.tick()
    assert rig.healed == []
