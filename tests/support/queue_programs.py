"""The unmodified workers of job queues, with a job that charges twice if the queue retries it.

Each program takes `sim` and the job's arguments, enqueues them, and runs its workers.
"""

import asyncio
import os
import signal
import threading
import time

import redis

from tests.support.redis_programs import PORT

URL = f"redis://127.0.0.1:{PORT}"
WORK_S = 8


def charge(order, is_idempotent):
    store = redis.from_url(URL)  # This client does not retry, so only the queue does.
    if is_idempotent:
        store.hsetnx("charges", order, 1)
    else:
        store.hincrby("charges", order)
    store.sadd("receipts", order)


def terminate_later():
    timer = threading.Timer(WORK_S, os.kill, (os.getpid(), signal.SIGTERM))
    timer.daemon = True
    timer.start()


def run_rq(sim, jobs):
    import rq

    for arguments in jobs:
        rq.Queue(connection=redis.from_url(URL)).enqueue(charge, *arguments, retry=rq.Retry(2))

    def worker():
        rq.SimpleWorker(["default"], connection=redis.from_url(URL)).work(burst=True)

    sim.run(worker, worker)


def run_dramatiq(sim, jobs):
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    def connect():
        broker = RedisBroker(url=URL)
        return dramatiq.actor(charge, broker=broker, min_backoff=100, max_backoff=500)

    def producer():
        for arguments in jobs:
            connect().send(*arguments)

    def worker():
        broker = connect().broker
        broker.emit_after("process_boot")
        pool = dramatiq.Worker(broker, worker_threads=2)
        pool.start()
        time.sleep(WORK_S)
        pool.stop()

    sim.run(producer, worker)


def run_huey(sim, jobs):
    import huey

    def connect():
        return huey.RedisHuey(url=URL).task(retries=2)(charge)

    for arguments in jobs:
        connect()(*arguments)

    def worker():
        terminate_later()
        connect().huey.create_consumer(workers=2).run()

    sim.run(worker)


def run_arq(sim, jobs):
    import arq
    from arq.connections import RedisSettings

    settings = RedisSettings.from_dsn(URL)

    async def job(context, *arguments):
        try:
            await asyncio.to_thread(charge, *arguments)
        except redis.RedisError as error:
            raise arq.Retry from error

    async def producer():
        pool = await arq.create_pool(settings)
        for arguments in jobs:
            await pool.enqueue_job("job", *arguments)

    async def worker():
        await arq.Worker([arq.func(job, name="job")], redis_settings=settings, burst=True).main()

    asyncio.run(producer())
    sim.run(worker, worker)


def run_saq(sim, jobs, delay_s=1):
    """Without the delay, a worker's first sweep can abort and retry a job that has just started."""
    import saq

    def job(context, arguments):
        charge(*arguments)

    async def producer():
        queue = saq.Queue.from_url(URL)
        await asyncio.sleep(delay_s)
        for arguments in jobs:
            await queue.enqueue("job", key=arguments[0], arguments=arguments, retries=3)

    async def worker():
        terminate_later()
        await saq.Worker(saq.Queue.from_url(URL), [("job", job)], concurrency=2).start()

    sim.run(producer, worker)


def create_celery_task():
    import celery

    app = celery.Celery(broker=URL, backend=URL, set_as_current=False)
    app.conf.worker_cancel_long_running_tasks_on_connection_loss = True  # Otherwise, it warns.
    return app.task(charge, shared=False, autoretry_for=[redis.RedisError], retry_backoff=1)


def celery_worker(app, pool="solo"):
    from celery import signals

    def keep_logging(**_):
        """Keep the worker from configuring the logging of the test's process."""

    signals.setup_logging.connect(keep_logging)
    terminate_later()
    hostname = f"worker-{os.getpid()}"
    app.Worker(pool=pool, hostname=hostname, quiet=True, redirect_stdouts=False).start()


def run_celery(sim, jobs):
    """The test enqueues, because kombu 5.7 fails if it reconnects while it declares a queue."""
    task = create_celery_task()
    for arguments in jobs:
        task.apply_async(arguments, ignore_result=True)

    def worker():
        celery_worker(task.app)

    sim.run(worker)


QUEUES = {
    "celery": run_celery,
    "rq": run_rq,
    "dramatiq": run_dramatiq,
    "huey": run_huey,
    "arq": run_arq,
    "saq": run_saq,
}


def process_orders(sim, name, *, is_idempotent):
    """Return the number of charges for each of two orders."""
    QUEUES[name](sim, [(order, is_idempotent) for order in "ab"])
    return [int(count or 0) for count in redis.from_url(URL).hmget("charges", "a", "b")]
