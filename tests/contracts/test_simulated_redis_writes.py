"""The simulated servers count a command as a write if a real Redis server flags it as one."""

import shutil

import pytest
import redis

import kvctl
from kvctl.extensions.gateways.redis.dispatch import COMMANDS
from tests.cluster.check.external_stores import redis_server
from tests.support.redis_programs import store

fakeredis = pytest.importorskip("fakeredis")
pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not shutil.which("redis-server"), reason="Redis is not installed"),
]

UNFLAGGED_WRITES = {b"eval", b"evalsha", b"fcall", b"exec", b"publish", b"spublish"}
"""Redis has no flag for commands that may contain writes, or that send a message."""


@pytest.fixture(scope="module")
def real_writes(tmp_path_factory):
    """Whether each command and subcommand, such as `xgroup create`, is a write."""
    with (
        redis_server(tmp_path_factory.mktemp("redis")) as url,
        redis.from_url(url, protocol=2) as client,
    ):
        client.set_response_callback("COMMAND", lambda reply: reply)
        commands = client.execute_command("COMMAND")
    if len(commands[0]) < 10:
        pytest.skip("COMMAND lists subcommands only since Redis 7")
    entries = [entry for command in commands for entry in command[9] or [command]]
    return {
        name.replace(b"|", b" "): b"write" in flags or name in UNFLAGGED_WRITES
        for name, _, flags, *_ in entries
    }


def is_supported(server, name):
    if server == "gateway":
        return name.split()[0].upper() in COMMANDS
    return name.decode() in fakeredis._commands.SUPPORTED_COMMANDS


@pytest.mark.parametrize("server", ["complete", "gateway"])
def test_every_supported_command_is_classified_as_in_redis(server, real_writes):
    expected = {name: writes for name, writes in real_writes.items() if is_supported(server, name)}
    simulated = {}

    @kvctl.simulate(redis=True if server == "complete" else "gateway", runs=1, faults=[])
    def classify(sim):
        sim.run(store.ping)
        connection = store.connection_pool.get_connection()._sock._connection
        for name in expected:
            command, *subcommand = name.split()
            action = connection._action([[command.upper(), *subcommand]])
            simulated[name] = action.name == "WRITE"

    classify()
    assert len(expected) > 60
    assert simulated == expected
