"""Six classic application bugs as simulated tests. With `fixed`, each program is correct."""

import time
import uuid
from contextlib import suppress
from functools import partial

import kvctl

RETRYABLE = (kvctl.UnavailableError, kvctl.IndeterminateError, kvctl.ClusterUnreachableError)


def check_appends(sim, append):
    outcomes = sim.run(partial(append, item=b"a"), partial(append, item=b"b"))
    log = sim.client().get("log").value or b""
    for item, outcome in zip(b"ab", outcomes, strict=True):
        assert outcome.ok <= log.count(item) <= 1


def lost_update(sim, fixed):
    def append(client, item):
        while True:
            log = client.get("log")
            condition = {"if_revision": log.revision} if fixed else {}
            with suppress(kvctl.ConditionFailedError):
                client.put("log", (log.value or b"") + item, **condition)
                return

    check_appends(sim, append)


def double_charge(sim, fixed):
    def charge(client):
        with suppress(kvctl.ConditionFailedError):
            client.put(f"charge:{'order' if fixed else uuid.uuid4()}", "500", if_absent=True)

    def checkout():
        with kvctl.connect() as client:
            try:
                charge(client)
            except RETRYABLE:
                time.sleep(1)
                charge(client)

    (outcome,) = sim.run(checkout)
    assert outcome.ok <= len(list(sim.client().scan("charge:"))) <= 1


def repeated_cas(sim, fixed):
    def append(client, item):
        while True:
            with suppress(kvctl.ConditionFailedError, *RETRYABLE):
                log = client.get("log")
                if not (fixed and item in (log.value or b"")):
                    client.put("log", (log.value or b"") + item, if_revision=log.revision)
                return
            time.sleep(0.1)

    check_appends(sim, append)


def stale_read(sim, fixed):
    def publish(client):
        client.put("price", "2", **({"w": 2, "mode": "strict"} if fixed else {}))
        time.sleep(0.05)
        price = client.get("price", **({"r": 2, "mode": "strict"} if fixed else {}))
        assert b"2" in price.values

    sim.client().put("price", "1")
    sim.run(publish)


def unfenced_lease(sim, fixed):
    def append(client, item):
        while True:
            with suppress(kvctl.ConditionFailedError):
                client.put("lock", item, if_absent=True, ttl_s=10)
                log = client.get("log")
                fence = {"if_revision": log.revision} if fixed else {}
                client.put("log", (log.value or b"") + item, **fence)
                break
            time.sleep(0.5)
        with suppress(kvctl.ConditionFailedError):
            client.delete("lock", if_value=item)

    check_appends(sim, append)


PROGRAMS = {
    "lost-update": (lost_update, {"linearizable": [""]}),
    "double-charge": (double_charge, {"linearizable": ["charge:"]}),
    "repeated-cas": (repeated_cas, {"linearizable": [""]}),
    "stale-r1-w1": (stale_read, {"r": 1, "w": 1}),
    "stale-sloppy": (stale_read, {"nodes": 5}),
    "unfenced-lease": (unfenced_lease, {"linearizable": [""]}),
}


def search(name, *, fixed=False, **options):
    """Return the report of a program's failed assertion, or None if all runs pass."""
    program, cluster = PROGRAMS[name]
    try:
        kvctl.simulate(**cluster, **options)(program)(fixed)
    except AssertionError as error:
        return error.__notes__[-1]
    return None
