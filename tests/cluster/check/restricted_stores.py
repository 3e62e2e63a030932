"""Real Redis and etcd servers on which a test can create users with few permissions."""

import base64
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kvctl.extensions.targets.etcd import request_server
from kvctl.extensions.targets.redis_clients import server_client
from kvctl.text.store_url import parse_url
from kvctl_node.errors import UnavailableError
from tests.cluster.check.external_stores import is_listening, run_servers
from tests.cluster.check.secured_stores import PASSWORD
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

RECENT_ETCD = "3.6.8"
"""The release that `.ci/install-etcd` builds."""


def find_etcd(release: str) -> str:
    """Return the program of `RECENT_ETCD` or of the "system" release, or else skip the test."""
    if release == "system":
        return shutil.which("etcd") or pytest.skip("etcd is not installed")
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    program = cache / "kvctl" / f"etcd-{release}" / "etcd"
    if not program.exists():
        pytest.skip(f"etcd {release} is not installed; run `.ci/install-etcd`, which needs Go")
    return str(program)


class Etcd(NamedTuple):
    """A running etcd server, which has a root user."""

    server: str

    def url(self, user: str) -> str:
        return f"etcd://{user}:{PASSWORD}@{self.server}"

    def request(self, path: str, **body: Any) -> dict[str, Any]:
        return request_server(self.server, path, body, parse_url(self.url("root")))

    def add_user(self, name: str, permission: str, prefix: bytes = b"app/") -> str:
        """Add a user who can READ or READWRITE only the keys with `prefix`, and return its URL."""
        key, end = (base64.b64encode(key).decode() for key in (prefix, prefix[:-1] + b"0"))
        grant = {"permType": permission, "key": key, "range_end": end}
        self.request("auth/user/add", name=name, password=PASSWORD)
        self.request("auth/role/add", name=name)
        self.request("auth/role/grant", name=name, perm=grant)
        self.request("auth/user/grant", user=name, role=name)
        return self.url(name)


@contextmanager
def etcd_with_jwt(directory: Path, program: str) -> Iterator[Etcd]:
    """Run an etcd server that has authentication enabled and issues JSON Web Tokens."""
    server, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    directory.mkdir()
    (directory / "jwt.key").write_text("the key that signs tokens")
    command = (
        f"{program} --listen-client-urls=http://{server} --advertise-client-urls=http://{server} "
        f"--listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} "
        f"--initial-cluster=default=http://{peer} --bcrypt-cost=4 "
        f"--auth-token=jwt,priv-key={directory}/jwt.key,sign-method=HS256"
    )

    def anonymous(path: str, **body: Any) -> dict[str, Any]:
        return request_server(server, path, body, parse_url(f"etcd://{server}"))

    def is_up() -> bool:
        try:
            return "leader" in anonymous("maintenance/status")
        except UnavailableError:
            return False

    with run_servers(directory, [command.split()]):
        wait_until(is_up)
        anonymous("auth/user/add", name="root", password=PASSWORD)
        anonymous("auth/role/add", name="root")
        anonymous("auth/user/grant", user="root", role="root")
        anonymous("auth/enable")
        yield Etcd(server)


def add_redis_user(url: str, servers: Sequence[str], name: str, rules: str) -> str:
    """Add a user who may access the keys `app/*` on each server, and return its URL."""
    for server in servers:
        with server_client(server, parse_url(url)) as client:
            client.execute_command("ACL SETUSER", name, "reset", "on", f">{PASSWORD}", "~app/*")
            client.execute_command("ACL SETUSER", name, *rules.split())
    return url.replace("://", f"://{name}:{PASSWORD}@")


@contextmanager
def redis_sentinel(directory: Path) -> Iterator[str]:
    """Run a Sentinel that monitors nothing, and yield its address."""
    [port] = free_ports(1)
    (directory / "server0").mkdir(parents=True)
    (directory / "server0" / "sentinel.conf").write_text(f"port {port}\nbind 127.0.0.1\n")
    with run_servers(directory, [["redis-server", "sentinel.conf", "--sentinel"]]):
        wait_until(lambda: is_listening("127.0.0.1", port))
        yield f"127.0.0.1:{port}"


def write_certificate(directory: Path, name: str, issuer: str, extension: str) -> None:
    """Write NAME.pem and NAME.key, signed by ISSUER.pem."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
        f"-subj /O={name} -keyout {name}.key -out {name}.pem "
        f"-CA {issuer}.pem -CAkey {issuer}.key -addext {extension}"
    )
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)


def _tls_command(port: int, certificates: Path, name: str, options: str = "") -> list[str]:
    return (
        f"redis-server --port 0 --tls-port {port} --bind 127.0.0.1 --tls-auth-clients no "
        f"--tls-cert-file {certificates}/{name}.pem --tls-key-file {certificates}/{name}.key "
        f"--tls-ca-cert-file {certificates}/ca.pem {options} --save"
    ).split()


@contextmanager
def tls_redis(directory: Path, certificates: Path, name: str) -> Iterator[str]:
    """Run a server with the certificate NAME.pem, and yield its URL without a query."""
    [port] = free_ports(1)
    with run_servers(directory, [_tls_command(port, certificates, name)]):
        wait_until(lambda: is_listening("127.0.0.1", port))
        yield f"rediss://127.0.0.1:{port}"


@contextmanager
def tls_redis_cluster(
    directory: Path, certificates: Path, listed: str, announced: str = ""
) -> Iterator[str]:
    """Run a cluster of two masters that direct clients to IP addresses, and yield its URL.

    The URL names the first as `localhost`, which is all that its certificate lists. The second has
    a certificate for the host name `listed`, and announces the host name `announced`.
    """
    *ports, first_bus, second_bus = free_ports(4)
    commands = []
    for port, bus, name in zip(ports, (first_bus, second_bus), ("localhost", listed), strict=True):
        write_certificate(certificates, str(port), "ca", f"subjectAltName=DNS:{name}")
        options = f"--cluster-enabled yes --tls-cluster yes --cluster-port {bus}"
        commands.append(_tls_command(port, certificates, str(port), options))
    if announced:
        commands[1][1:1] = ["--cluster-announce-hostname", announced]
    url = f"rediss://localhost:{ports[0]}?cacert={certificates}/ca.pem"
    insecure = parse_url(f"{url}&insecure=true")
    with run_servers(directory, commands), ExitStack() as stack:
        wait_until(lambda: all(is_listening("127.0.0.1", port) for port in ports))
        first, second = (
            stack.enter_context(server_client(f"127.0.0.1:{port}", insecure)) for port in ports
        )
        first.execute_command("CLUSTER ADDSLOTSRANGE", 0, 8191)
        second.execute_command("CLUSTER ADDSLOTSRANGE", 8192, 16383)
        second.execute_command("CLUSTER MEET", "127.0.0.1", ports[0], first_bus)
        wait_until(
            lambda: all(node.cluster("INFO")["cluster_state"] == "ok" for node in (first, second))
        )
        yield url
