"""FastAPI's test client, wherever it was opened, against a handler with a one-crash bug."""

import asyncio
import re
from contextlib import asynccontextmanager, contextmanager

import pytest
import redis.asyncio

import kvctl
from kvctl.extensions.simulate import notes
from kvctl.manual.catalog import topic_text
from tests.support.redis_stand_in import redis_stand_in

fastapi = pytest.importorskip("fastapi")
TestClient = pytest.importorskip("fastapi.testclient").TestClient
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("error"),
    pytest.mark.usefixtures("no_earlier_garbage"),
]


@pytest.fixture
def server():
    with redis_stand_in() as stand_in:
        yield stand_in
    assert stand_in.connections == 0


def create_app(server, *, is_fixed):
    store = server.client()

    @asynccontextmanager
    async def lifespan(app):
        async with server.client(redis.asyncio) as client:
            yield {"store": client}

    app = fastapi.FastAPI(lifespan=lifespan)
    module_level = server.client(redis.asyncio)

    def count(key="n"):
        if is_fixed:
            store.pipeline().incr(key).expire(key, 600, nx=True).execute()
        elif store.incr(key) == 1:
            store.expire(key, 600)

    async def count_async(client, key):
        if is_fixed:
            await client.pipeline().incr(key).expire(key, 600, nx=True).execute()
        elif await client.incr(key) == 1:
            await client.expire(key, 600)

    app.get("/def")(count)

    @app.get("/async")
    async def with_module_level_client(key="n"):
        await count_async(module_level, key)

    @app.get("/lifespan")
    async def with_client_of_lifespan(request: fastapi.Request, key="n"):
        await count_async(request.state.store, key)

    @app.get("/background")
    def after_the_response(tasks: fastapi.BackgroundTasks, key="n"):
        tasks.add_task(count, key)

    @app.get("/task")
    async def in_a_task(key="n"):
        app.state.task = asyncio.create_task(count_async(module_level, key))

    @app.get("/health")
    def use_a_worker_thread():
        return "ok"

    return app


@contextmanager
def opened_in_the_test(app, path):
    def exercise(sim):
        with TestClient(app) as client:
            sim.run(lambda: client.get(path))

    yield exercise


@contextmanager
def after_a_setup_request(app, path):
    def exercise(sim):
        with TestClient(app) as client:
            client.get(path, params={"key": "setup"})
            sim.run(lambda: client.get(path))

    yield exercise


@contextmanager
def never_opened(app, path):
    client = TestClient(app)

    def exercise(sim):
        client.get(path, params={"key": "setup"})
        sim.run(lambda: client.get(path))

    yield exercise


@contextmanager
def opened_by_a_fixture(app, path):
    def exercise(sim):
        client.get(path, params={"key": "setup"})
        sim.run(lambda: client.get(path))

    with TestClient(app) as client:
        yield exercise


@contextmanager
def used_by_an_earlier_test(app, path):
    with TestClient(app) as client:
        client.get("/health")
        yield lambda sim: sim.run(lambda: client.get(path))


@contextmanager
def opened_by_each_function(app, path):
    def request_twice():
        with TestClient(app) as client:
            return [client.get(path).status_code for _ in range(2)]

    yield lambda sim: sim.run(request_twice, request_twice)


@contextmanager
def shared_by_two_functions(app, path):
    def exercise(sim):
        def request_twice():
            return [client.get(path).status_code for _ in range(2)]

        with TestClient(app) as client:
            sim.run(request_twice, request_twice)

    yield exercise


FORMS = [
    opened_in_the_test,
    after_a_setup_request,
    never_opened,
    opened_by_a_fixture,
    used_by_an_earlier_test,
    opened_by_each_function,
    shared_by_two_functions,
]
CASES = [
    pytest.param(form, path, id=f"{form.__name__}-{path}")
    for form in FORMS
    for path in ("def", "async", "lifespan", "background", "task")
    # Only an open client runs the lifespan, and keeps a task alive after its request.
    if not (form is never_opened and path in ("lifespan", "task"))
    and (form, path) != (opened_by_each_function, "task")
]
FOR_CI = [
    "opened_in_the_test-async",
    "after_a_setup_request-background",
    "never_opened-def",
    "used_by_an_earlier_test-def",
    "opened_by_each_function-def",
    "opened_by_a_fixture-lifespan",
    "opened_by_a_fixture-task",
]


def search(server, form, path, *, is_fixed, runs):
    store = server.client()
    with form(create_app(server, is_fixed=is_fixed), f"/{path}") as exercise:

        @kvctl.simulate(redis=True, runs=runs, faults=["app-crash", "app-pause", "lost-reply"])
        def test(sim):
            exercise(sim)
            assert store.ttl("n") != -1, "the counter never expires"

        test()


@pytest.mark.sample("opened_by_a_fixture-def", ci=FOR_CI)
@pytest.mark.parametrize(("form", "path"), CASES)
def test_the_bug_is_found_and_its_fix_passes(server, form, path):
    with pytest.raises(AssertionError, match="the counter never expires"):
        search(server, form, path, is_fixed=False, runs=8)
    with notes.collected_coverage() as lines:
        search(server, form, path, is_fixed=True, runs=8)
    assert "crashed at" in lines[0].tried
    assert "no fault could strike" not in lines[0].tried


@pytest.mark.long
@pytest.mark.parametrize(("form", "path"), CASES)
def test_the_fix_passes_a_long_search(server, form, path):
    search(server, form, path, is_fixed=True, runs=100)


@pytest.mark.ci
def test_the_client_of_a_fixture_still_works_after_the_search():
    with redis_stand_in() as server, TestClient(create_app(server, is_fixed=True)) as client:
        test = kvctl.simulate(redis=True, runs=4)
        test(lambda sim: sim.run(lambda: client.get("/background")))()
        assert server.connections == 0
        assert client.get("/health").json() == "ok"


@pytest.mark.ci
def test_the_example_in_the_guide_passes_and_fails_as_it_says(server):
    section = topic_text("simulate").partition("## Web frameworks")[2]
    example = re.search(r"```python\n(.*?)```", section, re.DOTALL)[1]
    example = example.replace("redis.Redis()", "server.client()").replace("runs=50", "runs=6")
    handler = re.search(r"With `(.+)` as the handler", section)[1]

    def run(source):
        names = {"server": server, "__name__": "example"}
        exec(source, names)
        with contextmanager(names["client"].__wrapped__)() as client:
            names["test_the_counter_always_expires"](client)

    run(example)
    with pytest.raises(AssertionError, match="failed with 1 fault"):
        run(re.sub(r"store\.pipeline.*", handler, example))
