"""Real Redis and etcd servers with mutual TLS and a password, and a relay that adds latency."""

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from threading import Thread

from kvctl.extensions.targets.etcd import request_server
from kvctl.text.store_url import parse_url
from kvctl_node.errors import UnavailableError
from tests.cluster.check.external_stores import is_listening, run_servers
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

PASSWORD = "s3cr?t"


def write_certificates(directory: Path) -> None:
    """Write NAME.pem and NAME.key for two CAs, a server at 127.0.0.1 and a client."""
    signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
    for name, options in {
        "ca": "",
        "other-ca": "",
        "server": f"{signed} -addext subjectAltName=IP:127.0.0.1",
        "client": signed,
    }.items():
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
            f"-subj /O={name} -keyout {name}.key -out {name}.pem {options}"
        )
        subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)


def tls_query(certificates: Path) -> str:
    return (
        f"?cacert={certificates}/ca.pem&cert={certificates}/client.pem"
        f"&key={certificates}/client.key"
    )


@contextmanager
def secured_redis(directory: Path, certificates: Path, options: str = "") -> Iterator[str]:
    """Run a Redis server, and yield its URL."""
    [port] = free_ports(1)
    command = (
        f"redis-server --port 0 --tls-port {port} --bind 127.0.0.1 --requirepass {PASSWORD} "
        f"--tls-cert-file {certificates}/server.pem --tls-key-file {certificates}/server.key "
        f"--tls-ca-cert-file {certificates}/ca.pem {options} --save"
    )
    with run_servers(directory, [command.split()]):
        wait_until(lambda: is_listening("127.0.0.1", port))
        yield f"rediss://:{PASSWORD}@127.0.0.1:{port}{tls_query(certificates)}"


@contextmanager
def secured_etcd(directory: Path, certificates: Path) -> Iterator[str]:
    """Run an etcd server, and yield its URL."""
    server, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    command = (
        f"etcd --listen-client-urls=https://{server} --advertise-client-urls=https://{server} "
        f"--listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} "
        f"--initial-cluster=default=http://{peer} --bcrypt-cost=4 --client-cert-auth "
        f"--cert-file={certificates}/server.pem --key-file={certificates}/server.key "
        f"--trusted-ca-file={certificates}/ca.pem"
    )
    location = server + tls_query(certificates)
    anonymous = parse_url(f"etcds://{location}")

    def is_up() -> bool:
        try:
            return "leader" in request_server(server, "maintenance/status", {}, anonymous)
        except UnavailableError:
            return False

    with run_servers(directory, [command.split()]):
        wait_until(is_up)
        for path, body in {
            "auth/user/add": {"name": "root", "password": PASSWORD},
            "auth/role/add": {"name": "root"},
            "auth/user/grant": {"user": "root", "role": "root"},
            "auth/enable": {},
        }.items():
            request_server(server, path, body, anonymous)
        yield f"etcds://root:{PASSWORD}@{location}"


@contextmanager
def with_latency(url: str, round_trip_s: float) -> Iterator[str]:
    """Yield the URL of a relay that delays the responses of the URL's only server."""
    [server] = parse_url(url).servers
    stopped = asyncio.Event()

    async def forward(reader, writer, delay_s):
        with suppress(OSError), closing(writer):
            while data := await reader.read(2**20):
                await asyncio.sleep(delay_s)
                writer.write(data)

    async def relay(requests, to_client):
        with suppress(asyncio.CancelledError), closing(to_client):
            responses, to_server = await asyncio.open_connection(*server.split(":"))
            await asyncio.gather(
                forward(requests, to_server, 0), forward(responses, to_client, round_trip_s)
            )

    with asyncio.Runner() as runner:
        listener = runner.run(asyncio.start_server(relay, "127.0.0.1", 0))
        thread = Thread(target=runner.run, args=(stopped.wait(),))
        thread.start()
        try:
            yield url.replace(server, f"127.0.0.1:{listener.sockets[0].getsockname()[1]}")
        finally:
            runner.get_loop().call_soon_threadsafe(stopped.set)
            thread.join()
            listener.close()
