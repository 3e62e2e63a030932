"""The load generators, each of which measures one run against a running store."""

import csv
import json
import os
import resource
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path
from random import SystemRandom, randbytes
from typing import NamedTuple, Protocol

import psutil

from kvctl.bench.echo_baseline import wait_for_compaction
from kvctl.bench.runner import aggregate
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.client import Client

WORKLOADS = ("put", "get", "incr")
KEYS = 2000
VALUE_BYTES = 100
REDIS_SECONDS_MIN = 3.0
"""`redis-benchmark --cluster` ends on a 250 ms tick, which would dominate a shorter run."""
_CALIBRATION_RATE = 5_000.0
"""The throughput that sizes the first run of `redis-benchmark`, which takes a request count."""
_SIZE_MARGIN = 1.15
"""The share of the expected requests that a run sends, so that few runs end too early."""


class RunFailedError(Exception):
    """A request failed or returned a wrong value, or no request completed."""


class Result(NamedTuple):
    """The results of one run. CPU times are per operation."""

    ops_per_s: float
    p50_ms: float
    p99_ms: float
    server_cpu_us: float
    client_cpu_us: float


class Row(NamedTuple):
    """The identity of a row in the table."""

    in_flight: int
    workload: str
    store: str


class Load(Protocol):
    """A store together with the client that drives it."""

    name: str
    in_flight: int
    workloads: Sequence[str]

    def run(self, workload: str, seconds: float) -> Result:
        """Run one of `workloads`. Raise an error if any request fails."""


@dataclass
class BenchLoad:
    """The workload of `kvctl bench`, which verifies every response."""

    name: str
    client: Client
    servers: Sequence[psutil.Process]
    in_flight: int
    workloads: Sequence[str] = ("put", "get")

    def run(self, workload: str, seconds: float) -> Result:
        options = WorkloadOptions(
            workload=workload,
            in_flight=self.in_flight,
            seconds=seconds,
            warm_up_s=0.0,
            value_bytes=VALUE_BYTES,
            keys=KEYS,
            run=SystemRandom().getrandbits(32),
        )
        load = WorkloadClient(self.client, options, 1)
        load.preload()
        servers_before_s, client_before_s = _cpu_s(self.servers), time.process_time()
        measurement = load.run()
        client_s = time.process_time() - client_before_s
        wait_for_compaction(self.client)  # Its CPU time counts toward the run that caused it.
        servers_s = _cpu_s(self.servers) - servers_before_s
        report = aggregate(options, [measurement])
        if report.interrupted:
            raise KeyboardInterrupt
        if report.errors:
            raise RunFailedError(f"{self.name}: {report.errors} errors: {report.error_samples}")
        if report.p50_ms is None or report.p99_ms is None:
            raise RunFailedError(f"{self.name} completed no request in {seconds} seconds")
        served = report.ops + self.in_flight  # The last ones finish after the measured interval.
        return Result(
            report.ops_per_s,
            report.p50_ms,
            report.p99_ms,
            servers_s * 1e6 / served,
            client_s * 1e6 / served,
        )


@dataclass
class SerialLoad:
    """A loop of blocking calls, as in a script. Every read is verified."""

    name: str
    put: Callable[[str, bytes], object]
    get: Callable[[str], object]
    servers: Sequence[psutil.Process]
    workloads: Sequence[str] = ("put", "get")
    in_flight = 1
    _values: dict[str, bytes] = field(default_factory=dict)

    def run(self, workload: str, seconds: float) -> Result:
        if not self._values:
            prefix = os.urandom(4).hex()
            for number in range(KEYS):
                self._write(f"{prefix}/{number}")
        request = self._write if workload == "put" else self._read
        keys, latencies_ms = cycle(list(self._values)), []
        servers_before_s, client_before_s = _cpu_s(self.servers), time.process_time()
        started = time.perf_counter()
        while (now := time.perf_counter()) < started + seconds or not latencies_ms:
            request(next(keys))
            latencies_ms.append((time.perf_counter() - now) * 1000)
        client_s = time.process_time() - client_before_s
        servers_s = _cpu_s(self.servers) - servers_before_s
        latencies_ms.sort()
        count = len(latencies_ms)
        return Result(
            count / (now - started),
            latencies_ms[count // 2],
            latencies_ms[count * 99 // 100],
            servers_s * 1e6 / count,
            client_s * 1e6 / count,
        )

    def _write(self, key: str) -> None:
        value = self._values[key] = randbytes(VALUE_BYTES)
        self.put(key, value)

    def _read(self, key: str) -> None:
        if self.get(key) != self._values[key]:
            raise RunFailedError(f"{self.name} returned a wrong value for {key}")


@dataclass
class RedisBenchmarkLoad:
    """Redis's own load generator, which pipelines its requests on one connection per master."""

    name: str
    port: int
    servers: Sequence[psutil.Process]
    in_flight: int
    masters: int = 0
    """The number of masters of a Redis Cluster, or 0 for a single server."""
    workloads: Sequence[str] = ("put", "get")
    _ops_per_s: dict[str, float] = field(default_factory=dict)

    def run(self, workload: str, seconds: float) -> Result:
        """Repeat the run with more requests until it lasts long enough, and return the last one."""
        if self.masters:
            seconds = max(seconds, REDIS_SECONDS_MIN)
        while True:
            rate = self._ops_per_s.get(workload, _CALIBRATION_RATE)
            requests = max(round(_SIZE_MARGIN * rate * seconds), self.in_flight)
            result = self.send(workload, requests)
            self._ops_per_s[workload] = result.ops_per_s
            if requests / result.ops_per_s >= seconds:
                return result

    def send(self, workload: str, requests: int) -> Result:
        """Run `redis-benchmark` once."""
        connections = min(self.masters or 1, self.in_flight)
        command = (
            f"redis-benchmark -h 127.0.0.1 -p {self.port} {'--cluster' if self.masters else ''} "
            f"--csv -c {connections} -P {self.in_flight // connections} -n {requests} -r {KEYS} "
            f"-d {VALUE_BYTES} -t {'set' if workload == 'put' else 'get'}"
        )
        servers_before_s, client_before_s = _cpu_s(self.servers), _children_cpu_s()
        output = subprocess.run(command.split(), stdout=subprocess.PIPE, text=True, check=True)
        client_s = _children_cpu_s() - client_before_s
        servers_s = _cpu_s(self.servers) - servers_before_s
        [row] = csv.DictReader(line for line in output.stdout.splitlines() if line.startswith('"'))
        return Result(
            float(row["rps"]),
            float(row["p50_latency_ms"]),
            float(row["p99_latency_ms"]),
            servers_s * 1e6 / requests,
            client_s * 1e6 / requests,
        )


@dataclass
class EtcdLoad:
    """The program in `etcd_client`, which uses etcd's native Go client and verifies every read."""

    name: str
    program: Path
    endpoints: str
    servers: Sequence[psutil.Process]
    in_flight: int
    workloads: Sequence[str] = ("put", "get")

    def run(self, workload: str, seconds: float) -> Result:
        options = (
            f"-endpoints {self.endpoints} -workload {workload} -in-flight {self.in_flight} "
            f"-keys {KEYS} -value-bytes {VALUE_BYTES} -time {seconds}s"
        )
        with subprocess.Popen([self.program, *options.split()], stdout=subprocess.PIPE) as client:
            assert client.stdout is not None
            client.stdout.readline()  # The keys have been written.
            servers_before_s = _cpu_s(self.servers)
            output = client.stdout.read()
        servers_s = _cpu_s(self.servers) - servers_before_s
        if client.returncode:
            raise RunFailedError(f"the client of {self.name} exited with {client.returncode}")
        run = json.loads(output)
        return Result(
            run["ops"] / run["seconds"],
            run["p50_ms"],
            run["p99_ms"],
            servers_s * 1e6 / run["ops"],
            run["cpu_s"] * 1e6 / run["ops"],
        )


def _cpu_s(processes: Sequence[psutil.Process]) -> float:
    """Return the total user and system CPU time of the processes."""
    return sum(sum(process.cpu_times()[:2]) for process in processes)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
