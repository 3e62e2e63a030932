"""A simulated cluster with flush backlogs, and records to load into it."""

from types import SimpleNamespace

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes import backpressure, usable_nodes
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.loader import Loader
from kvctl_node.causality.dvvset import ValueType
from tests.scenarios.linearizable.helpers import PaxosCluster


class SlowDisks:
    """A simulated cluster whose nodes have flush backlogs at scheduled times."""

    def __init__(self, monkeypatch, nodes=3, quorum=None, *, replicas=None, w=None, level=None):
        self.cluster = PaxosCluster(nodes, quorum=quorum, linearizable=("lock",), replicas=replicas)
        self.driver = Driver(self.cluster, 0)
        self.client = self.driver.client("user", level=level)
        self.w = w
        self.notices = []
        self.written = []
        self.on_wait = lambda: None
        self._backlogs = {name: [] for name in self.cluster.hosts}
        clock = SimpleNamespace(monotonic=self.driver.monotonic, sleep=self.driver.sleep)
        monkeypatch.setattr(backpressure, "time", clock)
        monkeypatch.setattr(usable_nodes, "time", clock)
        for name in self.cluster.hosts:
            self._patch_storage(name)

    def _patch_storage(self, name):
        storage, backlogs = self.cluster.hosts[name].storage, self._backlogs[name]
        stats, frozen_max = storage.stats, self.cluster.config.storage.frozen_memtables_max

        def has_backlog():
            return any(start <= self.driver.monotonic() < end for start, end in backlogs)

        def stats_with_backlog():
            now = self.driver.monotonic()
            ended = [int((now - end) * 1000) for _, end in backlogs if end <= now]
            return replace(
                stats(),
                frozen_memtables=frozen_max * has_backlog(),
                backlog_ended_ms_ago=min(ended, default=None),
            )

        storage.accepts_writes = lambda: not (storage.full or has_backlog())
        storage.stats = stats_with_backlog

    def add_backlog(self, names, after_s, duration_s):
        start = self.driver.monotonic() + after_s
        for name in names:
            self._backlogs[name].append((start, start + duration_s))

    def add_random_backlogs(self, rng):
        after_s = 0.0
        for _ in range(12):
            duration_s = rng.choice([0.004, 0.02, 0.1])
            self.add_backlog(rng.sample(sorted(self._backlogs), 2), after_s, duration_s)
            after_s += duration_s + rng.uniform(0.005, 0.04)

    def backpressure(self):
        return Backpressure(self.client, self.cluster.config, w=self.w, on_wait=self._on_notice)

    def _on_notice(self, notice):
        self.on_wait()
        self.notices.append(notice)

    def loader(self, on_rejection=lambda *failure: None):
        return Loader(
            LoadTally(on_rejection), in_flight=8, w=self.w, backpressure=self.backpressure()
        )

    def load(self, records, loader=None):
        loader = loader or self.loader()
        self.written += records
        entries = [InputEntry(line, 1, record) for line, record in enumerate(records, 1)]
        loader.load(self.client, entries, lambda size: None)
        return {name: count for name, count in loader.tally.counts().items() if count}

    def settled_results(self):
        self.cluster.run_for(8)
        return list(self.client.scan(r="all"))


def draw_records(rng, count=60):
    """Return records of every kind, in which most keys repeat."""
    records = []
    for number in range(count):
        kind, value = rng.choice(["plain", "siblings", "counter", "lock"]), b"%d" % number
        versions = (value, value + b"b", value + b"c") if kind == "siblings" else (value,)
        types = (ValueType.COUNTER,) if kind == "counter" else ()
        records.append(LoadedRecord(f"{kind}{rng.randrange(count // 10)}", versions, (), types))
    return records


def plain_records(count):
    return [LoadedRecord(f"k{number}", (b"v",)) for number in range(count)]


def contents(results):
    return {result.text: sorted(item.value for item in result.siblings) for result in results}
