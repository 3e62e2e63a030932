"""The nemesis, which injects a run's faults and heals them at the end.

The nemesis injects faults until `heal` is called. Temporary faults also expire on their own. It has
its own random number generator, so observing a run does not change the faults.
"""

import random
from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.hosts import CrashMoment
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl.extensions.simulated_cluster.network import Link, LinkQuality
from kvctl_node.ports import Position, Record
from kvctl_node.protocol.admin_messages import REPAIR
from kvctl_node.protocol.client_messages import ClientAdmin
from kvctl_node.protocol.peer_messages import PeerMessage
from tests.simulation.operator.commands import Operator
from tests.simulation.options import CLOCK_FAULTS, MEMBERSHIP_FAULTS, Fault, Options
from tests.simulation.world.focused_faults import FocusedFaults
from tests.support.simulated_disks import fail_reads, is_corrupt, recover_reads

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

CUT_S = (0.05, 4.0)
PAUSE_S = (0.05, 3.0)
DOWN_S = (0.0, 3.0)
BRIEFLY_DOWN_S = (0.0, 0.2)
READ_ERROR_S = (0.01, 0.1, 0.5, 3.0)
SLOW_TURN_S = (0.002, 0.08)
LATE_S = (1.0, 6.0)
LATE_TIMEOUTS = (0.3, 0.6, 1.1, 1.5, 3.0)
"""The response times of a late node, as multiples of the replica timeout."""
DAY_MS = 24 * 60 * 60 * 1000
SLEEPS_MS = (300, 3_000, 20 * 60 * 1000, 2 * DAY_MS)
"""Lengths of a sleep, from less than a timeout to more than every grace period."""
PROCESS_CRASHES = [moment for moment in CrashMoment if moment is not CrashMoment.POWER_FAILS]
STALLED_SYNC_S = (0.02, 0.3)
"""How long some disks stall before a power failure, so that it finds them in a sync."""
WRITE_BACK_S = 1.0
"""How often the operating system syncs a disk."""
OPENINGS = {"gc": Fault.CLOCK_JUMP, "streaming": Fault.WIPE}
"""The fault that sets the protocol of a focus in motion."""
EFFECTS = {
    **dict.fromkeys(
        (Fault.CUT, Fault.PARTITION, Fault.DC_OUTAGE, Fault.BRIDGE, Fault.FLAPPING), "cut"
    ),
    **dict.fromkeys((Fault.KILL, Fault.MASS_RESTART, Fault.REBOOT), "crash"),
    Fault.PAUSE: "pause",
    Fault.SLOW_NODE: "slow",
    Fault.LATE_NODE: "# late node",
    Fault.BAD_LINK: "# bad link",
    Fault.CLIENT_LINK: "# client link",
    Fault.CLIENT_INTERRUPT: "# interrupt",
    Fault.REPAIR: "# repair",
    Fault.DISK_FULL: "disk",
    Fault.BIT_FLIP: "damage",
    Fault.READ_ERROR: "# read errors",
    Fault.WIPE: "wipe",
    Fault.RESTORE: "restore",
    **dict.fromkeys(CLOCK_FAULTS, "clock"),
    Fault.MOVE: "capacity",
    Fault.JOIN: ("add", "replace"),
    Fault.LEAVE: "remove",
    Fault.CANCEL: "cancel",
    Fault.LOSE: ("remove --lost", "replace --lost"),
    Fault.QUORUM: "# config set",
    Fault.OPERATOR_INTERRUPT: "# signal",
    Fault.POWER_FAILURE: "# power failure",
    Fault.FALSE_ALARM: "# false alarm",
}
"""The start of the line that the cluster logs when a fault takes effect."""


class Nemesis:
    """The scheduler and injector of one run's faults."""

    def __init__(self, cluster: Simulation, options: Options, rng: random.Random) -> None:
        self._cluster = cluster
        self._options = options
        self._rng = rng
        self._cuts: list[set[Link]] = []
        self._normal_skew_ms: dict[str, int] = {}
        """Each host's clock offset outside of clock faults."""
        self._images: dict[str, DiskImage] = {}
        self._active = True
        self.attempts: list[tuple[float, Fault]] = []
        """When each fault was attempted. One has no effect if, say, no node is left to kill."""
        self._stays_down = ""
        """The node being stopped, which must not be restarted automatically."""
        self._target = ""
        """The node that the current fault should affect, if it can."""
        self._focused = FocusedFaults(cluster) if options.focus else None
        self.is_lost: Callable[[str, str, PeerMessage], object] | None = None
        """A drill's choice of the messages to drop, by sender, receiver and content."""
        self.members = Operator(cluster, random.Random(f"{options.seed} operator"))
        self._injectors: dict[Fault, Callable[[], None]] = {
            Fault.CUT: self._cut_link,
            Fault.PARTITION: self._partition,
            Fault.DC_OUTAGE: self._isolate_dc,
            Fault.BRIDGE: self._bridge,
            Fault.FLAPPING: self._flap,
            Fault.KILL: self._kill,
            Fault.PAUSE: self._pause,
            Fault.SLOW_NODE: self._slow,
            Fault.LATE_NODE: self._make_late,
            Fault.BAD_LINK: self._degrade_link,
            Fault.CLIENT_LINK: self._degrade_client_link,
            Fault.CLIENT_INTERRUPT: lambda: cluster.interrupt_user(rng),
            Fault.REPAIR: self._repair,
            Fault.DISK_FULL: self._fill_disk,
            Fault.MASS_RESTART: self._restart_all,
            Fault.REBOOT: self._reboot,
            Fault.BIT_FLIP: self._corrupt_record,
            Fault.READ_ERROR: self._fail_reads,
            Fault.WIPE: self._wipe,
            Fault.RESTORE: self._restore,
            Fault.CLOCK: self._set_clock,
            Fault.LONE_CLOCK: self._set_lone_clock,
            Fault.MOVE: self.members.rebalance,
            Fault.JOIN: self.members.join,
            Fault.LEAVE: self._decommission,
            Fault.CANCEL: self.members.cancel,
            Fault.LOSE: self.members.force_remove,
            Fault.QUORUM: self.members.set_quorum,
            Fault.OPERATOR_INTERRUPT: self.members.interrupt,
            Fault.POWER_FAILURE: self._cut_power,
            Fault.FALSE_ALARM: self._raise_false_alarm,
            Fault.CLOCK_JUMP: self.jump_clocks,
        }

    def fired(self) -> set[Fault]:
        """Return the faults whose effect is in the cluster's log at the time of an attempt."""
        return {
            fault
            for at_s, fault in self.attempts
            for step in self._cluster.steps
            if step.at_s == at_s and step.line.startswith(EFFECTS[fault])
        }

    def begin(self) -> None:
        """Set up the initial network partition, if any, and schedule the first fault."""
        if self._options.starts_partitioned:
            noticed_s = self._options.timing.suspect_after_ms / 1000
            self._cut(self._links_between(*self._two_groups()), noticed_s + CUT_S[1])
            self._cluster.run_for(noticed_s)
        # The nodes reject a change while a member is unreachable, so one starts before the faults.
        changes = [f for f in self._options.faults if f in MEMBERSHIP_FAULTS - {Fault.CANCEL}]
        if changes and self._options.focus != "handoff":  # That focus needs its fallback nodes.
            self._injectors[self._rng.choice(changes)]()
        if Fault.POWER_FAILURE in self._options.faults and self._options.durability == "os":
            self._write_back()
        if (opening := OPENINGS.get(self._options.focus)) in self._options.faults:
            self._later(self._rng.uniform(*CUT_S), partial(self.strike, opening))
        if self._options.faults:
            self._schedule_fault()
        if self._options.awake_s:
            self._schedule_sleep(random.Random(f"{self._options.seed} sleep"))

    def _schedule_sleep(self, rng: random.Random) -> None:
        def sleep() -> None:
            self._cluster.suspend_machine(rng.choice(SLEEPS_MS))
            self._schedule_sleep(rng)

        self._later(rng.expovariate(1 / self._options.awake_s), sleep)

    def _schedule_fault(self) -> None:
        wait_s = self._rng.expovariate(1 / self._options.fault_interval_s)
        self._later(wait_s, self._inject_fault)

    def _inject_fault(self) -> None:
        faults = self._options.faults
        fault = self._rng.choices(list(faults), list(faults.values()))[0]
        self.strike(fault)
        self._schedule_fault()

    def strike(self, fault: Fault, target: str = "") -> None:
        """Inject a fault, at `target` if possible, unless the cluster has been healed."""
        if self._active:
            self.attempts.append((self._cluster.time.time_s, fault))
            self._target = target
            self._injectors[fault]()

    def _pick(self, names: Collection[str]) -> str:
        return self._target if self._target in names else self._rng.choice(list(names))

    def on_message(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        """Return False to drop a message."""
        if self.is_lost and self.is_lost(sender, receiver, message):
            return False
        focused = self._active and self._focused
        return not focused or focused.on_message(sender, receiver, message)

    def _decommission(self) -> None:
        self.members.leave(*{self._target}.intersection(self._cluster.config.names))

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Schedule an action that is skipped if the cluster is healed first."""
        self._cluster.time.after(delay_s, lambda: action() if self._active else None)

    def heal(self) -> None:
        """Heal every reversible fault, and stop injecting new ones."""
        self._active, self.is_lost = False, None
        cluster = self._cluster
        self._cuts.clear()
        cluster.set_cuts(set())
        cluster.network.quality.clear()
        cluster.driver.links.faults.clear()
        cluster.network.default_quality = LinkQuality()
        for host in cluster.hosts.values():
            cluster.set_slow(host.name, 0.0)
            cluster.set_clock(host.name, self._normal_skew_ms.get(host.name, host.wall_ahead_ms))
            cluster.set_full(host.name, False)
            host.storage.fail_next_commit = False
            host.storage.commit_delay_s = 0.0
            recover_reads(host.storage)
            host.storage.unsynced = None
            host.crash_point = None
            if host.paused:
                cluster.resume(host.name)
            if host.node is None and not host.retired:
                cluster.start(host.name)
        self._cluster.record_step("# all faults healed")
        self.members.recover()

    # ------------------------------------------------------------ Network faults

    def _links(self) -> list[Link]:
        names = list(self._cluster.hosts)
        return [(sender, receiver) for sender in names for receiver in names if sender != receiver]

    def _two_groups(self) -> tuple[set[str], set[str]]:
        """Split the hosts at random, or separate one zone from the others."""
        names = list(self._cluster.hosts)
        if (zones := self._options.zones) and self._rng.random() < 0.7:
            zone = set(names[self._rng.randrange(self._options.nodes) % zones :: zones])
            return zone, set(names) - zone
        self._rng.shuffle(names)
        size = self._rng.randint(1, len(names) - 1)
        return set(names[:size]), set(names[size:])

    def _cut(self, links: set[Link], length_s: float) -> None:
        def restore_links() -> None:
            self._cuts.remove(links)
            self._cluster.set_cuts(set().union(*self._cuts))

        self._cuts.append(links)
        self._cluster.set_cuts(set().union(*self._cuts))
        self._later(length_s, restore_links)

    def _cut_link(self) -> None:
        link = self._rng.choice([link for link in self._links() if self._target in ("", *link)])
        self._cut({link}, self._rng.uniform(*CUT_S))

    def _partition(self) -> None:
        left, right = self._two_groups()
        self._cut(self._links_between(left, right), self._rng.uniform(*CUT_S))

    def _isolate_dc(self) -> None:
        """Partition a data center from the others, keeping its internal links."""
        dc_by_node = {name: self._cluster.dc_of(name) for name in self._cluster.hosts}
        isolated = self._rng.choice(sorted(set(dc_by_node.values())))
        inside = {name for name, dc in dc_by_node.items() if dc == isolated}
        self._cut(
            self._links_between(inside, dc_by_node.keys() - inside), self._rng.uniform(*CUT_S)
        )

    def _bridge(self) -> None:
        left, right = self._two_groups()
        bridge = self._rng.choice(sorted(left | right))
        crossing = self._links_between(left - {bridge}, right - {bridge})
        self._cut(crossing, self._rng.uniform(*CUT_S))

    def _links_between(self, left: set[str], right: set[str]) -> set[Link]:
        pairs = [(sender, receiver) for sender in sorted(left) for receiver in sorted(right)]
        return {*pairs, *((receiver, sender) for sender, receiver in pairs)}

    def _flap(self) -> None:
        left, right = self._two_groups()
        length_s = self._rng.uniform(0.02, 0.4)
        times = self._rng.randint(2, 8)
        crossing = self._links_between(left, right)
        for number in range(times):
            self._later(2 * number * length_s, lambda: self._cut(crossing, length_s))

    def _degrade_link(self) -> None:
        link = self._rng.choice(self._links())
        quality = LinkQuality(
            loss=self._rng.choice([0.0, 0.1, 0.5]),
            duplicates=self._rng.choice([0.0, 0.5]),
            stragglers=self._rng.choice([0.0, 0.5]),
            straggle_s=self._rng.uniform(0.01, 1.0),
            delay_s=self._rng.choice([0.0, 0.05, 0.5]),
        )
        self._cluster.record_step(f"# bad link {link[0]}>{link[1]}")
        network = self._cluster.network
        network.quality[link] = quality
        self._later(self._rng.uniform(*CUT_S), partial(network.quality.pop, link, None))

    def _make_late(self) -> None:
        """Slow down a node's disk, or its links to some or all of its peers."""
        cluster, rng = self._cluster, self._rng
        name, length_s = self._pick(cluster.hosts), rng.uniform(*LATE_S)
        delay_s = rng.choice(LATE_TIMEOUTS) * self._options.timing.replica_timeout_ms / 2000
        cluster.record_step(f"# late node {name}")
        if rng.random() < 0.4:
            storage = cluster.hosts[name].storage
            storage.commit_delay_s = delay_s
            self._later(length_s, partial(setattr, storage, "commit_delay_s", 0.0))
            return
        share = rng.choice([0.5, 1.0, 1.0])
        peers = {peer for peer in cluster.hosts if peer != name and rng.random() < share}
        for link in sorted(self._links_between({name}, peers)):
            cluster.network.quality[link] = LinkQuality(delay_s=delay_s)
            self._later(length_s, partial(cluster.network.quality.pop, link, None))

    def _degrade_client_link(self) -> None:
        rng, faults = self._rng, self._cluster.driver.links.faults
        name = rng.choice(list(self._cluster.hosts))
        link = rng.choice([("client", name), (name, "client")])
        delay = StreamFault(delay_s=rng.uniform(0.01, 2.0))
        faults[link] = rng.choice([StreamFault(drop=True), StreamFault(reset=True), delay])
        self._cluster.record_step(f"# client link {link[0]}>{link[1]}: {faults[link]}")
        self._later(rng.uniform(*CUT_S), partial(faults.pop, link, None))

    # ------------------------------------------------------------ Process faults

    def _running(self) -> list[str]:
        return self._cluster.running()

    def _start_later(self, name: str, delay_s: float) -> None:
        def start() -> None:
            host = self._cluster.hosts[name]
            if host.node is None and not host.retired:
                self._cluster.start(name)

        self._later(delay_s, start)

    def on_death(self, name: str) -> None:
        """Schedule a restart for a process that exited for any reason."""
        if self._cluster.hosts[name].retired or name == self._stays_down:
            return
        if self._active:
            # A focused fault is most harmful if the node is back before the round has timed out.
            is_brief = self._focused and self._rng.random() < 0.7
            self._start_later(name, self._rng.uniform(*(BRIEFLY_DOWN_S if is_brief else DOWN_S)))
        else:
            self._cluster.time.after(0.01, lambda: self._cluster.start(name))

    def stop(self, name: str) -> None:
        """Kill a process without scheduling a restart."""
        self._stays_down = name
        self._cluster.kill(name)
        self._stays_down = ""

    def _kill(self) -> None:
        if not self._running():
            return
        name = self._pick(self._running())
        step = self._rng.choice([None, *PROCESS_CRASHES])
        if step is None:
            self._cluster.kill(name)
        else:
            self._cluster.hosts[name].crash_point = step

    def _pause(self) -> None:
        names = [node for node in self._running() if not self._cluster.hosts[node].paused]
        if not names:
            return
        name = self._pick(names)
        length_s = self._rng.uniform(*PAUSE_S)
        self._cluster.pause(name)

        def resume() -> None:
            if self._cluster.hosts[name].paused:
                self._cluster.resume(name)

        self._later(length_s, resume)

    def _slow(self) -> None:
        name = self._pick(self._cluster.hosts)
        self._cluster.set_slow(name, self._rng.uniform(*SLOW_TURN_S))
        self._later(self._rng.uniform(*CUT_S), partial(self._cluster.set_slow, name, 0.0))

    def _set_clock(self) -> None:
        name = self._pick(self._cluster.hosts)
        size_ms = self._rng.choice([1_000, 60_000, DAY_MS])
        self._skew_clock(name, self._rng.randint(-size_ms, size_ms))

    def jump_clocks(self) -> None:
        """Set the clocks of a majority, or of all hosts, a week ahead."""
        names, length_s = list(self._cluster.hosts), self._rng.uniform(2.0, 6.0)
        for name in self._rng.sample(names, self._rng.choice([len(names) // 2 + 1, len(names)])):
            self._skew_clock(name, 7 * DAY_MS, length_s)

    def _skew_clock(self, name: str, ahead_ms: int, length_s: float = 0.0) -> None:
        normal_ms = self._normal_skew_ms.setdefault(name, self._cluster.hosts[name].wall_ahead_ms)
        self._cluster.set_clock(name, ahead_ms)
        length_s = length_s or self._rng.uniform(*CUT_S)
        self._later(length_s, partial(self._cluster.set_clock, name, normal_ms))

    def _set_lone_clock(self) -> None:
        """Skew the same host's clock as before, and restart a node while others are down."""
        cluster, rng = self._cluster, self._rng
        name = next(iter(self._normal_skew_ms), "") or rng.choice(list(cluster.hosts))
        self._skew_clock(name, rng.choice([-DAY_MS, DAY_MS]))
        if not self._running():
            return
        restarted = rng.choice(self._running())
        for other in self._running():
            if other not in (name, restarted) and rng.random() < 0.7:
                cluster.kill(other)
        self.stop(restarted)
        self._start_later(restarted, 0.01)

    def _restart_all(self) -> None:
        for name in self._running():
            self._cluster.kill(name)

    def _reboot(self) -> None:
        if not self._running():
            return
        name = self._pick(self._running())
        if self._options.durability == "fsync" and self._rng.random() < 0.7:
            self._cluster.hosts[name].crash_point = CrashMoment.POWER_FAILS
        else:
            self._cluster.power_off(name)

    def _cut_power(self) -> None:
        cluster, rng = self._cluster, self._rng
        if self._options.durability == "os" or rng.random() < 0.3:
            cluster.cut_power(rng)
            return
        stall_s = rng.uniform(*STALLED_SYNC_S)
        for name in rng.sample(list(cluster.hosts), rng.randint(1, len(cluster.hosts))):
            storage = cluster.hosts[name].storage
            storage.commit_delay_s = stall_s
            self._later(stall_s, partial(setattr, storage, "commit_delay_s", 0.0))
        self._later(stall_s, partial(cluster.cut_power, rng))

    # ------------------------------------------------------------ Disk faults

    def _write_back(self) -> None:
        for name in self._options.expendable:
            self._cluster.hosts[name].storage.unsynced = []
        self._later(WRITE_BACK_S, self._write_back)

    def _raise_false_alarm(self) -> None:
        name = self._pick(self._cluster.hosts)
        self._take_down(name)
        self._cluster.mistake_for_copy(name)

    def _repair(self) -> None:
        name = self._pick(self._cluster.hosts)
        self._cluster.record_step(f"# repair {name}")
        self._cluster.send(name, ClientAdmin(0, REPAIR.name))

    def _fill_disk(self) -> None:
        name = self._pick(self._cluster.hosts)
        self._cluster.set_full(name, True)
        self._later(self._rng.uniform(*CUT_S), partial(self._cluster.set_full, name, False))

    def _corrupt_record(self) -> None:
        """Corrupt a record that a non-expendable disk also has, so that it can be repaired."""
        expendable = self._options.expendable
        name = self._pick(expendable)
        hosts = self._cluster.hosts
        storage = hosts[name].storage
        others = [host.storage for host in hosts.values() if host.name not in expendable]
        positions = [
            position
            for position in storage.committed_positions()
            if any(other.committed(*position) is not None for other in others)
        ]
        if positions:
            position = self._rng.choice(positions)
            self._cluster.corrupt_record(name, position.key)

    def _fail_reads(self) -> None:
        name = self._pick(self._cluster.hosts)
        durations_s = READ_ERROR_S[2:] if self._target else READ_ERROR_S  # to outlast a round
        storage, duration_s = self._cluster.hosts[name].storage, self._rng.choice(durations_s)
        self._cluster.record_step(f"# read errors on {name} for {duration_s} s")
        if name in self._options.expendable:
            self._cluster.on_disk_lost(name)
        fail_reads(storage)
        self._later(duration_s, lambda: recover_reads(storage))

    def on_start(self, name: str) -> None:
        """Make read errors end before a write, unless the node's disk is expendable.

        A write replaces a record that it cannot read, which would exceed the fault budget.
        """
        host = self._cluster.hosts[name]
        if host.node is None or name in self._options.expendable:
            return
        replica = host.node.parts.replica
        read_for_update = replica.read_for_update

        def recover_and_read(partition: int, key: bytes) -> Record | None:
            if is_corrupt(host.storage, Position(partition, key)):
                recover_reads(host.storage)
            return read_for_update(partition, key)

        replica.read_for_update = recover_and_read

    def _wipe(self) -> None:
        name = self._pick(self._options.expendable)
        self._take_down(name)
        self._cluster.wipe(name)
        self._images.pop(name, None)

    def _restore(self) -> None:
        """Take a backup on the first call, and restore it on one or more later calls.

        The node may or may not have restarted between the backup and the restore.
        """
        name = self._pick(self._options.expendable)
        image = self._images.get(name)
        if image is None:
            self._images[name] = self._cluster.snapshot_disk(name)
            return
        if self._rng.random() < 0.7:
            del self._images[name]
        self._take_down(name)
        self._cluster.restore(name, image)

    def _take_down(self, name: str) -> None:
        if self._cluster.hosts[name].node is not None:
            self._cluster.kill(name)
