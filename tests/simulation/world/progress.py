"""Progress checks on a converged cluster: it serves under a lasting fault, and records shrink."""

import random
from contextlib import suppress
from typing import TYPE_CHECKING

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl_node.causality.idempotency import HARD_CAP_FACTOR, decode_idempotency_log
from kvctl_node.config import LimitsConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.coordinator.put_responses import idempotency_undecidable
from kvctl_node.errors import IndeterminateError, StoreError
from tests.simulation.world.calls import Call
from tests.simulation.world.keys import LINEARIZABLE, Kind, kind_of
from tests.simulation.world.oracle import decode_cached
from tests.simulation.world.sole_user import SoleUser
from tests.simulation.world.transfers import draw_record, load
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

REQUESTS_UNDER_FAULT = 5
SHRINK_ROUNDS_MAX = 6
TOO_MANY_IDS = "the record has too many request IDs"
CLIENT_FAULTS = (StreamFault(drop=True), StreamFault(reset=True))


def check_lasting_fault(
    world: Simulation, user: SoleUser, writable: list[bytes], rng: random.Random
) -> None:
    """Cut off one node, and check that requests succeed if the other nodes form their quorum.

    A write that cannot be retried may have an unknown outcome once, when the client first meets the
    fault. The oracle also checks that each overwrite supersedes what all replicas held.
    """
    counters = [key for key in world.all_keys() if kind_of(key) in (Kind.COUNTER, Kind.SEQUENCE)]
    if not (keys := writable + counters):
        return
    keys = rng.sample(keys, rng.choice([1, len(keys)]))
    quorum, replicas = world.config.quorum, world.replicas_of(keys[0])
    victim = replicas[0] if rng.random() < 0.7 else rng.choice(world.members())
    world.oracle.primaries_only = quorum.mode == "strict"
    is_down = _inject(world, victim, rng)
    others = [name for name in world.members() if name != victim]
    excuses = 1
    for _ in range(REQUESTS_UNDER_FAULT):
        via = rng.choice(others) if is_down and rng.random() < 0.5 else None
        for call in _send(world, user, rng.choice(keys), via, rng):
            key = call.request.key
            kind = kind_of(key)
            needed = majority(quorum.n) if kind in LINEARIZABLE else max(quorum.r, quorum.w)
            reachable = quorum.n - (is_down and victim in world.replicas_of(key))
            if call.error is None or reachable < needed or _lost_its_id(world, call):
                continue
            is_retried = kind in (Kind.PLAIN, Kind.MIXED)
            if is_retried or not excuses or not isinstance(call.error, IndeterminateError):
                raise Violation(35, key, f"with {victim} cut off: {call}")
            excuses -= 1
        world.run_for(0.05)
    world.nemesis.heal()
    world.converge()
    world.check_final_state()
    world.oracle.primaries_only = True


def _lost_its_id(world: Simulation, call: Call) -> bool:
    """Return True if a retry failed because the nodes may have discarded its request ID.

    This happens if the ID table is tiny, or if several clocks were ahead and have been set back.
    """
    if call.error.message != idempotency_undecidable(0).message:
        return False
    is_tiny = world.options.requests_kept < LimitsConfig().recent_requests_max
    started_ms = call.request.started_ms
    return is_tiny or world.oracle.times.was_set_back_past(started_ms, call.started_s)


def _inject(world: Simulation, victim: str, rng: random.Random) -> bool:
    """Inject a fault, and let the nodes notice it. Return False if it affects only clients."""
    fault = rng.choice(["kill", "kill", "client", "client", "client", "pause", "isolate"])
    if fault == "client":
        link = rng.choice([("client", victim), (victim, "client")])
        world.driver.links.faults[link] = stream_fault = rng.choice(CLIENT_FAULTS)
        world.record_step(f"# client link {link[0]}>{link[1]}: {stream_fault}")
        return False
    if fault == "kill":
        world.nemesis.stop(victim)
    elif fault == "pause":
        world.pause(victim)
    else:
        others = world.hosts.keys() - {victim}
        world.set_cuts({link for name in others for link in ((name, victim), (victim, name))})
    world.run_for(0.1 if fault == "kill" else 0.1 + world.config.timing.suspect_after_ms / 1000)
    return True


def _send(
    world: Simulation, user: SoleUser, key: bytes, via: str | None, rng: random.Random
) -> list[Call]:
    """Send one request at the cluster's default quorum."""
    with suppress(StoreError):  # The error is part of the call.
        if rng.random() < 0.2:
            user.client.get(key, via=via)
        elif kind_of(key) in (Kind.COUNTER, Kind.SEQUENCE):
            user.client.increment(*world.next_increment(kind_of(key)), via=via)
        elif rng.random() < 0.3:
            user.client.delete(key, via=via)
        else:
            user.client.put(key, next(user.values), via=via)
    return user.report()


def check_records_shrink(
    world: Simulation, user: SoleUser, keys: list[bytes], rng: random.Random
) -> None:
    """Check that repeating one kind of write brings each oversized record within its limits."""
    write = rng.choice(["overwrite", "context", "delete", "load", "load"])
    oversized = remaining = [key for key in keys if _excess(world, key, write)]
    for _ in range(SHRINK_ROUNDS_MAX):
        if not remaining:
            break
        world.run_for(1.5 * world.config.timing.message_lifetime_s)
        for key in remaining:
            _write(world, user, key, write, rng)
            if _excess(world, key, write) == TOO_MANY_IDS:
                _write(world, user, key, write, rng)  # The first write proves that they are stable.
        remaining = [key for key in remaining if _excess(world, key, write)]
    for key in remaining:
        raise Violation(37, key, f"{_excess(world, key, write)} after each {write}")
    for key in oversized:
        user.put(key)


def _write(world: Simulation, user: SoleUser, key: bytes, write: str, rng: random.Random) -> None:
    """Write through the node that the client chooses, and wait until the replicas agree."""
    if write == "delete":
        user.delete(key, via=None)
    elif write == "load":
        load(user.client, [draw_record(key, rng, user.values)])
    else:
        user.put(key, via=None, context=user.get(key).context if write == "context" else None)
    world.converge()


def _excess(world: Simulation, key: bytes, write: str) -> str:
    """Describe what exceeds a limit in the key's record, or return "" if nothing does."""
    limits, storage = world.config.limits, world.hosts[world.replicas_of(key)[0]].storage
    if (record := storage.committed(world.partition_of(key), key)) is None:
        return ""
    stored = decode_cached(record.content)
    # A clock also keeps the entries of its coordinator and of the version that it just replaced.
    in_use = {dot[0] for dot in (*stored.overtaken, *(item.dot for item in stored.siblings))}
    if len(stored.context.vector) > max(limits.clock_entries, len(in_use) + 2):
        return f"the clock is {stored.context}"
    if write == "load" and kind_of(key) is Kind.MIXED:
        return ""  # Counters and sets neither add request IDs nor use them.
    requests = len(decode_idempotency_log(record.recent).applied)
    return TOO_MANY_IDS if requests > HARD_CAP_FACTOR * limits.recent_requests_max else ""
