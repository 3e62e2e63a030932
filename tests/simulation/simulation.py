"""One simulation run: a cluster, its clients and its nemesis, checked at every step.

A run has three phases:

    safety      clients work under faults, and every response and disk write is checked
    liveness    faults are healed and writes stop; primary replicas must converge in bounded time
    epilogue    a single client must see no siblings or resurrected deletes, even after a restart,
                and must make progress under a lasting fault; the `drills` follow

A run with the focus `restore` has the `restore_drill` in place of the epilogue.

A seed always produces the same run, even with observers attached, because the options, the nemesis,
the network and each client have separate random number generators.
"""

import random
from collections import Counter
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from zlib import crc32

from kvctl.extensions.simulated_cluster.driver import Driver, Task
from kvctl.extensions.simulated_cluster.hosts import ExitReason
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientRequest
from kvctl_node.protocol.peer_messages import PeerMessage
from tests.simulation.options import Fault, Options
from tests.simulation.tiny_limits import patched_constants
from tests.simulation.world.client_oracle import OUTAGES, ClientOracle
from tests.simulation.world.clients import Interrupt, User
from tests.simulation.world.epilogue import Epilogue
from tests.simulation.world.keys import Kind
from tests.simulation.world.nemesis import Nemesis
from tests.simulation.world.paxos_oracle import PaxosOracle
from tests.simulation.world.recording_hosts import RecordingHosts
from tests.simulation.world.restore_drill import RestoreDrill
from tests.simulation.world.session import Session
from tests.simulation.world.transfers import Dump, back_up
from tests.simulation.world.update_oracle import DIGITS
from tests.simulation.world.violation import Violation, as_violation

SAFETY_S_PER_ACTION = 0.15
"""Limits the safety phase, so that a run whose clients mostly wait for timeouts stays cheap."""
CONVERGENCE_S_MAX = 60.0
"""A generous limit of many anti-entropy rounds. It checks that convergence happens at all."""
STRAGGLERS_S = 2.0
"""The time for messages sent before healing to arrive over the worst link."""
AUDIT_TIMEOUT_S = 0.6
"""The timeout of the backup that ends the safety phase, while the faults are still in place."""
POLL_INTERVAL_S = 0.25
SLOW_MOTION_OFF_S = 1.0
"""The mean time for which slow motion stays off, in a run that uses it."""


class Simulation(RecordingHosts):
    """The state and driver of one run."""

    scratch: str
    """The run's temporary directory."""

    def __init__(self, options: Options) -> None:
        config = options.config()
        self.options = options
        self.violation: Violation | None = None
        super().__init__(
            config,
            random.Random(f"{options.seed} network"),
            latency_s=options.latency_s,
            link_notice_s=0.0005,
        )
        self.network.default_quality = options.links
        self.driver = Driver(self, options.seed)
        self.driver.links.on_request = self._on_client_request
        self.driver.links.on_reply = lambda client, node, reply: self.oracle.on_reply(
            reply, (client, node)
        )
        self.client_oracle = ClientOracle(self)
        self.nemesis = Nemesis(self, options, random.Random(f"{options.seed} nemesis"))
        self._paxos_oracle = PaxosOracle(self)
        self.network.tap = self._on_peer_message
        self.backups: dict[Path, Dump] = {}
        """The data that each backup read."""
        self.extra_keys: list[bytes] = []
        """The keys that the drills have added."""
        self._users: dict[Task, User] = {}
        """The users that have not finished."""
        self._increments: Counter[Kind] = Counter()
        self._actions_left: float = options.actions_max
        self._skew_clocks()

    def _skew_clocks(self) -> None:
        rng = random.Random(f"{self.options.seed} clocks")
        skew_ms = self.options.timing.clock_skew_ms // 2
        for host in self.hosts.values():
            host.monotonic_ahead_s = rng.uniform(0, 1000)
            if self.options.skewed:
                self.set_clock(host.name, rng.randint(-skew_ms, skew_ms))

    @property
    def fingerprint(self) -> int:
        """A checksum of the run's behavior, which must be identical for every run of a seed."""
        calls = [
            (call.ended_s, call.reply) for key in self.client_oracle.calls.values() for call in key
        ]
        return crc32(repr((self.time.time_s, calls, self.rng.getstate())).encode())

    def all_keys(self) -> list[bytes]:
        counts = dict.fromkeys(self.options.kinds, self.options.keys)
        for kind in counts.keys() & {Kind.COUNTER, Kind.SEQUENCE}:
            counts[kind] = 1 + self._increments[kind] // DIGITS
        keys = [kind.key(number + 1) for kind, count in counts.items() for number in range(count)]
        return keys + self.extra_keys

    def next_increment(self, kind: Kind) -> tuple[bytes, int]:
        """Return a key, and an amount by which it has not been incremented yet."""
        number, digit = divmod(self._increments[kind], DIGITS)
        self._increments[kind] += 1
        return kind.key(number + 1), 4**digit

    def take_action(self, cost: float = 1.0) -> bool:
        """Charge an action to the users' shared budget. Return False if nothing is left."""
        self._actions_left -= cost
        return self._actions_left >= 0

    def run_for(self, seconds: float) -> None:
        self.time.run_until(lambda: False, seconds)

    # ------------------------------------------------------------ Phases

    def play(self) -> None:
        """Run all phases, stopping at the first violation or unexpected exception."""
        with (
            patched_constants(self.options.constants),
            TemporaryDirectory() as self.scratch,
            self.driver,
        ):
            try:
                self._play()
            except Exception as error:  # noqa: BLE001 - an unexpected exception is a violation too
                self.violation = as_violation(error)

    def _play(self) -> None:
        options = self.options
        for name in self.hosts:
            self.start(name)
        self.run_for(0.1)
        if options.slow_motion_s:
            self._toggle_slow_motion(random.Random(f"{options.seed} slow motion"), is_on=True)
        self.nemesis.begin()
        for number in range(1, options.clients + 1):
            user = User(number, self)
            self._users[self.driver.spawn(user.name, user.run, on_done=self._on_user_done)] = user
        self.time.run_until(lambda: not self._users, SAFETY_S_PER_ACTION * options.actions_max)
        self._actions_left = 0
        if options.linger_s:
            self.run_for(options.linger_s)
        with suppress(*OUTAGES):
            back_up(self, Session(self, "auditor", timeout_s=AUDIT_TIMEOUT_S).client)
        self.nemesis.heal()
        if not self.time.run_until(lambda: not self._users, CONVERGENCE_S_MAX):
            raise Violation(17, b"", f"a client still blocks {CONVERGENCE_S_MAX} s after healing")
        has_slow_links = {Fault.BAD_LINK, Fault.CLIENT_LINK} & options.faults.keys()
        self.run_for(STRAGGLERS_S if has_slow_links else options.links.straggle_s)
        self.converge()
        self.check_final_state()
        (RestoreDrill if options.focus == "restore" else Epilogue)(self).play()

    def _toggle_slow_motion(self, rng: random.Random, *, is_on: bool) -> None:
        """Keep turning slow motion on and off in all phases, since it must not prevent progress."""
        self.record_step(f"# slow motion {'on' if is_on else 'off'}")
        self.set_slow_motion(is_on)
        mean_s = self.options.slow_motion_s if is_on else SLOW_MOTION_OFF_S
        self.time.after(
            rng.expovariate(1 / mean_s), lambda: self._toggle_slow_motion(rng, is_on=not is_on)
        )

    def check_final_state(self) -> None:
        super().check_final_state()
        self.client_oracle.check_final_state()

    def find_divergence(self) -> tuple[bytes, str]:
        """Also require the nodes to agree on the time again, if most clocks may have changed."""
        if {Fault.CLOCK, Fault.CLOCK_JUMP} & self.options.faults.keys():
            offsets_ms = [
                host.wall_ahead_ms + host.node.parts.membership.clock.correction_ms
                for host in self.hosts.values()
                if host.node is not None
            ]
            spread_ms = max(offsets_ms, default=0) - min(offsets_ms, default=0)
            if spread_ms > 2 * self.config.timing.clock_skew_ms:
                return b"", f"the nodes' cluster times differ by {spread_ms} ms"
        return super().find_divergence()

    def converge(self) -> None:
        """Wait until the cluster converges. Raise `Violation` on timeout."""
        started_s, problem = self.time.time_s, "all"
        deadline_s = started_s + CONVERGENCE_S_MAX
        while problem:
            self.run_for(POLL_INTERVAL_S)
            key, problem = self.find_divergence()
            problem = problem or self._find_probe_older_than(self.time.time_s - started_s)
            if not self.nemesis.members.is_idle:  # Its commands have their own timeouts.
                deadline_s, problem = self.time.time_s + CONVERGENCE_S_MAX, "operator"
            if problem and self.time.time_s >= deadline_s:
                number = 7 if key else 17
                raise Violation(number, key, f"{problem} {CONVERGENCE_S_MAX} s after healing")

    def _find_probe_older_than(self, age_s: float) -> str:
        """Describe a probe from before the wait that may still time out, as `kvctl wait` does."""
        for name in self.running():
            liveness = self.node(name).parts.membership.liveness
            now = self.host_time(self.hosts[name])
            for peer in sorted(liveness.reachable):
                if (liveness.ms_unanswered(peer, now) or 0) > age_s * 1000:
                    return f"{peer} has not answered a probe from {name}"
        return ""

    # ------------------------------------------------------------ Host callbacks

    def start(self, name: str) -> None:
        super().start(name)
        self.nemesis.on_start(name)

    def on_exit(self, name: str, reason: ExitReason) -> None:
        super().on_exit(name, reason)
        self.nemesis.on_death(name)

    def _on_peer_message(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        self._paxos_oracle.on_message(sender, receiver, message)
        return self.nemesis.on_message(sender, receiver, message)

    # ------------------------------------------------------------ Users

    def interrupt_user(self, rng: random.Random) -> None:
        """Interrupt a random user who is waiting for a response."""
        if tasks := [task for task, user in self._users.items() if user.is_acting]:
            task = rng.choice(tasks)
            self.record_step(f"# interrupt {self._users[task].name}")
            task.interrupt(Interrupt())

    def _on_user_done(self, task: Task) -> None:
        del self._users[task]
        if task.error is not None:
            raise task.error

    def _on_client_request(self, client: str, node: str, request: ClientRequest) -> None:
        if isinstance(request, ClientGet | ClientPut) and request.key:  # A probe has no key.
            self.record_request(client.partition(".")[0], node, request)
            self.oracle.on_request(request, (client, node))
