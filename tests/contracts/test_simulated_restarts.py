"""Clients see the same replies in a simulated restart or failover as with real Redis servers.

Each scenario runs on both, and returns what its clients saw. The real restart replays an
append-only file. The real failover promotes a replica, and makes the old primary replicate it.
"""

import os
import shutil
import time
from contextlib import ExitStack, closing, suppress
from functools import partial
from operator import itemgetter

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.cluster.check.external_stores import is_listening, run_servers
from tests.support.ports import free_ports
from tests.support.restart_programs import COUNT, LIBRARY, replay
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed"),
]

PROBES = [
    "PING", "ECHO a", "GET kept", "SET kept 1", "SCRIPT EXISTS a", "PUBLISH nobody a", "SELECT 0",
    "WATCH kept", "UNWATCH", "CLIENT SETNAME a", "XREADGROUP GROUP early c STREAMS jobs >",
    "XGROUP CREATE jobs other 0", "BLPOP empty 1", "DBSIZE",
]  # fmt: skip


class Clients:
    """Connections to an address that follows the primary, as a DNS name does."""

    def __init__(self, server, protocol):
        class Connection(redis.Connection):
            def _connect(self):
                self.port = server.port
                return super()._connect()

        self.seen, self.stack = [], ExitStack()
        self._class, self._options = Connection, {"host": "127.0.0.1", "protocol": protocol}

    def connection(self, *commands):
        connection = self._class(**self._options)
        self.stack.callback(connection.disconnect)
        self.send(connection, *commands)
        return connection

    def client(self, retries):
        retry = Retry(NoBackoff(), retries)
        pool = redis.ConnectionPool(connection_class=self._class, retry=retry, **self._options)
        return redis.Redis(connection_pool=self.stack.enter_context(closing(pool)))

    def send(self, connection, *commands):
        for command in commands:
            words = command.split() if isinstance(command, str) else command
            self.note(str(command), partial(_exchange, connection, words))

    def note(self, label, call):
        try:
            result = call()
        except redis.RedisError as error:
            # The text of a closed connection depends on whether it ended with a FIN or a reset.
            result = "closed" if type(error) is redis.ConnectionError else (type(error), str(error))
        self.seen.append((label, result))


def _exchange(connection, words):
    connection.send_command(*words)
    return connection.read_response(push_request=True)


def scenario(server, protocol):
    clients = Clients(server, protocol)
    with clients.stack:
        patient, impatient = clients.client(retries=3), clients.client(retries=0)
        digest, script = impatient.script_load(COUNT), patient.register_script(COUNT)
        evalsha = f"EVALSHA {digest} 1 n"
        writer = clients.connection(
            "SET kept 1", "SET lease me PX 600000", "XGROUP CREATE jobs early 0 MKSTREAM",
            "XADD jobs 1-1 f v", evalsha, ["FUNCTION", "LOAD", LIBRARY],
        )  # fmt: skip
        deadline_ms = patient.pexpiretime("lease")

        server.stop_replicating()
        clients.send(
            writer, "SET lock me NX", "PERSIST lease", "MULTI", "INCR n", "DEL kept", "EXEC",
            "XGROUP CREATE jobs late 0", "XREADGROUP GROUP early c STREAMS jobs >",
        )  # fmt: skip
        watcher, subscriber = clients.connection("WATCH n"), clients.connection("SUBSCRIBE news")
        queuing, blocked = clients.connection("MULTI", "INCR n"), clients.connection()
        blocked.send_command("BLPOP", "queue", 0)
        pubsub = clients.stack.enter_context(patient.pubsub())
        pubsub.subscribe("prices")
        clients.note("subscription", partial(pubsub.get_message, timeout=30))

        server.disrupt()
        clients.note("blocked", blocked.read_response)
        clients.send(queuing, "EXEC")
        clients.send(writer, "GET n", *PROBES, evalsha, ["EVAL", "return 1", 0])
        clients.note("transaction", impatient.pipeline().get("n").incr("n").execute)
        clients.note("pipeline", impatient.pipeline(False).get("n").incr("n").execute)
        clients.note("state", lambda: itemgetter("loading", "role")(impatient.info()))

        server.recover()
        clients.note("subscriber", subscriber.read_response)
        clients.send(watcher, "MULTI")
        clients.note("resubscription", partial(pubsub.get_message, timeout=30))
        clients.note("deadline", lambda: patient.pexpiretime("lease") == deadline_ms)
        clients.connection(
            evalsha, "FCALL one 0", "MGET kept n lock", "PUBLISH news a", "PUBLISH prices a",
            "RPUSH queue a", "LLEN queue", "XREADGROUP GROUP late c STREAMS jobs >",
            "XREADGROUP GROUP early c STREAMS jobs >",
        )  # fmt: skip
        clients.note("pooled connection", partial(impatient.get, "n"))
        clients.note("script", partial(script, ["n"]))
    return clients.seen


class SimulatedServer:
    """The scenario's view of a fault that strikes at 10 seconds, and lasts for 5."""

    def __init__(self):
        [self.port] = free_ports(1)

    def stop_replicating(self):
        """Do nothing, because the fault says how many writes it loses."""

    def disrupt(self):
        time.sleep(11)

    def recover(self):
        time.sleep(5)


def simulated(fault, protocol):
    def trigger():
        time.sleep(10)
        time.sleep(0)

    def test(sim):
        return sim.run(trigger, partial(scenario, SimulatedServer(), protocol))[1].value

    return replay(f"1.2:{fault}", test)[0]


class RealServer(ExitStack):
    """Redis processes in a directory, which stop when this context exits."""

    def __init__(self, directory):
        super().__init__()
        self._directory = directory

    def start(self, name, port, options):
        """Start a server with its data in the directory `name`, and return a client of it."""
        command = f"redis-server --port {port} --bind 127.0.0.1 {options} --save"
        servers = self.enter_context(run_servers(self._directory / name, [command.split()]))
        [self.process] = servers.values()
        self.callback(self.process.wait)
        self.callback(self.process.kill)
        wait_until(lambda: is_listening("127.0.0.1", port))
        return self.enter_context(redis.from_url(f"redis://127.0.0.1:{port}"))


class RestartingServer(RealServer):
    def __init__(self, directory):
        super().__init__(directory)
        [self.port] = free_ports(1)
        self._admin = self.start("redis", self.port, "--appendonly yes")
        with redis.from_url(f"redis://127.0.0.1:{self.port}/1") as other_database:
            other_database.mset({f"ballast:{number}": os.urandom(1024) for number in range(3000)})
        self._admin.bgrewriteaof()
        wait_until(lambda: not self._admin.info()["aof_rewrite_in_progress"])

    def stop_replicating(self):
        """Do nothing, because a restart keeps every write."""

    def disrupt(self):
        wait_until(lambda: self._admin.info()["blocked_clients"])
        self.process.terminate()
        self.process.wait()
        slowly = "--key-load-delay 50000 --loading-process-events-interval-bytes 1024"
        self._admin = self.start("redis", self.port, f"--appendonly yes {slowly}")

    def recover(self):
        self._admin.config_set("key-load-delay", 0)
        wait_until(lambda: not self._admin.info()["loading"])


class ReplicatedServer(RealServer):
    def __init__(self, directory):
        super().__init__(directory)
        self.port, self._replica_port = free_ports(2)
        options = "--repl-diskless-sync-delay 0"
        self._primary = self.start("primary", self.port, options)
        self._replica = self.start("replica", self._replica_port, options)
        _follow(self._replica, self.port)

    def stop_replicating(self):
        self._primary.set("marker", 1)
        wait_until(lambda: self._replica.exists("marker"))
        self._primary.delete("marker")
        wait_until(lambda: not self._replica.exists("marker"))
        self._replica.replicaof("NO", "ONE")

    def disrupt(self):
        wait_until(lambda: self._primary.info()["blocked_clients"])
        for client in self._primary.client_list():
            if client["flags"] in ("b", "x"):  # It is blocked, or in a transaction.
                self._primary.client_kill_filter(client["id"])
        _follow(self._primary, self._replica_port)
        self.port = self._replica_port

    def recover(self):
        for kind in "normal", "pubsub":
            self._primary.client_kill_filter(_type=kind)


def _follow(replica, port):
    def is_linked():
        with suppress(redis.BusyLoadingError):
            return replica.info()["master_link_status"] == "up"

    replica.replicaof("127.0.0.1", port)
    wait_until(is_linked)


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    ("fault", "server_class", "refusal"),
    [
        ("redis-restart:5s", RestartingServer, redis.BusyLoadingError),
        ("redis-failover:5s:5lost", ReplicatedServer, redis.ReadOnlyError),
    ],
)
def test_replies_match_those_of_redis(fault, server_class, refusal, protocol, tmp_path):
    with server_class(tmp_path) as server:
        real = scenario(server, protocol)
    assert dict(real)["transaction"][0] is refusal
    assert simulated(fault, protocol) == real
