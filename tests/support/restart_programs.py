"""Redis-py programs that break when Redis restarts or fails over, and their corrections."""

import time

import pytest
import redis

import kvctl
from tests.support.redis_programs import PORT

RESTART, FAILOVER = "redis-restart", "redis-failover"
COUNT = "local count = redis.call('incr', KEYS[1]) return count"
LIBRARY = "#!lua name=jobs\nredis.register_function('one', function() return 1 end)"

store = redis.Redis(host="127.0.0.1", port=PORT)
impatient_store = redis.from_url(f"redis://127.0.0.1:{PORT}")
"""Unlike `store`, this client never retries."""


def cached_digest(sim, client, fixed):
    digest, script = client.script_load(COUNT), client.register_script(COUNT)

    def hit():
        for _ in range(2):
            if fixed:
                script(["hits"])
            else:
                client.evalsha(digest, 1, "hits")

    sim.run(hit, hit)


def group_created_at_startup(sim, client, fixed):
    def create_group():
        try:
            client.xgroup_create("jobs", "workers", id="0", mkstream=True)
        except redis.ResponseError as error:
            if "BUSYGROUP" not in str(error):
                raise

    def consume():
        create_group()
        for _ in range(3):
            try:
                client.xreadgroup("workers", "w1", {"jobs": ">"}, block=200)
            except redis.ResponseError as error:
                if not (fixed and "NOGROUP" in str(error)):
                    raise
                create_group()

    sim.run(consume, lambda: client.xadd("jobs", {"order": 7}))


def subscriber_that_never_resubscribes(sim, client, fixed):
    """Redis-py resubscribes automatically, so the bug is to replace its `PubSub` after an error."""

    def listen():
        pubsub, deadline = client.pubsub(ignore_subscribe_messages=True), time.monotonic() + 60
        needs_subscription = True
        while time.monotonic() < deadline:
            try:
                if needs_subscription:
                    pubsub.subscribe("prices")
                    needs_subscription = False
                if pubsub.get_message(timeout=10):
                    return True
            except redis.ConnectionError:
                pubsub.close()
                pubsub, needs_subscription = client.pubsub(ignore_subscribe_messages=True), fixed
        return False

    def publish():
        for _ in range(8):
            time.sleep(5)
            client.publish("prices", 7)

    listener, publisher = sim.run(listen, publish)
    if listener.ok and publisher.ok:
        assert listener.value, "the subscriber received nothing"


PROGRAMS = {
    cached_digest: (RESTART, redis.exceptions.NoScriptError, "No matching script"),
    group_created_at_startup: (FAILOVER, redis.ResponseError, "NOGROUP"),
    subscriber_that_never_resubscribes: (RESTART, AssertionError, "received nothing"),
}
"""The fault that breaks each program, and the type and text of its error."""


def search(program, faults, *, client=impatient_store, fixed=False, **options):
    test = kvctl.simulate(redis=True, faults=faults, **options)
    test(lambda sim: program(sim, client, fixed))()


class Replayed(Exception):
    """Ends a search after its first run, with that run's result and timeline."""


def replay(faults, test):
    """Execute only the run that has `faults`. Return what `test` returns, and the timeline."""

    def end_after(sim):
        raise Replayed(test(sim))

    with pytest.raises(Replayed) as ended:
        kvctl.simulate(redis=True, replay=f"1 {faults}")(end_after)()
    return ended.value.args[0], ended.value.__notes__[0]
