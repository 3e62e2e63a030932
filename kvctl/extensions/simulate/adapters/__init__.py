"""What libraries other than the Redis clients need in order to run in the simulator.

* `traced_client`: kvctl's real client, with each request reported to the run.
* `traced_async_client`: the same for the asyncio client.
* `celery`: what Celery needs in order to run as several functions.
* `asgi`: the same for anyio and Starlette's test client.
* `versions`: the error for a library whose private names have changed.
"""
