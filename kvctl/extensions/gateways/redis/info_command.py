"""INFO, which describes the gateway and reports the count from `key_counter`."""

import os
from functools import partial

import psutil

from kvctl.extensions.gateways.redis.command_context import GatewayContext, RedisCommand
from kvctl.extensions.gateways.redis.connection_commands import REDIS_VERSION
from kvctl.extensions.gateways.redis.key_counter import KeyCount
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node import __version__


def _describe_keys(count: KeyCount, now_ms: int) -> str:
    ttl_ms = max(0, count.expires_ms_total // count.expiring - now_ms) if count.expiring else 0
    return f"keys={count.keys},expires={count.expiring},avg_ttl={ttl_ms}"


def _sections(gateway: GatewayContext) -> dict[str, dict[str, object]]:
    quorum, count = gateway.config.quorum, gateway.key_counter.latest
    return {
        "Server": {
            "redis_version": REDIS_VERSION,
            "redis_mode": "standalone",
            "arch_bits": 64,
            "process_id": os.getpid(),
            "tcp_port": gateway.port,
            "uptime_in_seconds": gateway.uptime_s,
            "kvctl_version": __version__,
            "kvctl_cluster": gateway.config.name,
            "kvctl_quorum": f"n={quorum.n},r={quorum.r},w={quorum.w},mode={quorum.mode}",
        },
        "Clients": {"connected_clients": len(gateway.sessions), "blocked_clients": 0},
        "Memory": {"used_memory": psutil.Process().memory_info().rss},
        "Stats": {
            "total_connections_received": gateway.connections_accepted,
            "total_commands_processed": gateway.commands_processed,
            "kvctl_keyspace_age_seconds": int(gateway.monotonic() - count.started_s)
            if count
            else -1,
        },
        "Replication": {"role": "master", "connected_slaves": 0},
        "Cluster": {"cluster_enabled": 0},
        "Keyspace": {"db0": _describe_keys(count, gateway.now_ms())}
        if count and count.keys
        else {},
    }


def _info(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    requested = {argument.decode("ascii", "replace").lower() for argument in arguments[1:]}
    everything = not requested or requested & {"all", "default", "everything"}

    def finish() -> None:
        lines = []
        for title, fields in _sections(gateway).items():
            if everything or title.lower() in requested:
                lines += [f"# {title}", *(f"{name}:{value}" for name, value in fields.items()), ""]
        reply.set_value("\r\n".join(lines))

    if (is_named := "keyspace" in requested) or everything:
        gateway.refresh_time(lambda _: None)  # This is for `avg_ttl`, and must not delay INFO.
        refresh = partial(gateway.key_counter.refresh, finish, is_patient=is_named)
        reply.session.run_exclusive(refresh)
    else:
        finish()


INFO_COMMANDS = {b"INFO": RedisCommand(_info, -1)}
