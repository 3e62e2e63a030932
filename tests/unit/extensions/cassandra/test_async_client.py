"""Tests for how the asyncio client of Cassandra sets itself up, is canceled and closes."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import Future
from typing import Any
from unittest.mock import Mock

import pytest

import kvctl
from kvctl.client.client import BaseClient
from kvctl.extensions.cassandra.async_client import AsyncCassandraClient
from tests.support.waiting import DEADLINE_S

URL = "cassandra://127.0.0.1:1/shop"


class SlowSetup:
    """A blocking client whose setup lasts until `may_finish` is set."""

    def __init__(self, error: Exception | None = None) -> None:
        self.is_ready = False
        self.has_started, self.may_finish = threading.Event(), threading.Event()
        self.setups = 0
        self.sent: list[str] = []
        self.close = Mock()
        self._error = error

    def new_request(self, _operation: object, key: str, *_: object) -> Any:
        if not self.is_ready:
            self.setups += 1
            self.has_started.set()
            assert threading.current_thread() is not threading.main_thread()
            assert self.may_finish.wait(DEADLINE_S)
            if self._error is not None:
                raise self._error
            self.is_ready = True

        def send() -> Future[None]:
            self.sent.append(key)
            response: Future[None] = Future()
            response.set_result(None)
            return response

        return Mock(send=send)


def test_a_write_that_is_canceled_during_the_setup_is_never_sent() -> None:
    blocking = SlowSetup()

    async def main() -> None:
        async with AsyncCassandraClient("shop", lambda: blocking) as client:
            canceled = asyncio.create_task(client.put("canceled", "v"))
            await asyncio.to_thread(blocking.has_started.wait, DEADLINE_S)
            canceled.cancel()
            blocking.may_finish.set()
            await client.put("later", "v")

    asyncio.run(main())
    assert blocking.sent == ["later"]
    blocking.close.assert_called_once()


def test_waiting_calls_share_a_failure_to_connect_and_a_later_call_tries_again() -> None:
    blocking = SlowSetup(kvctl.ClusterUnreachableError("cannot connect", hint="start it"))

    async def main() -> None:
        async with AsyncCassandraClient("shop", lambda: blocking) as client:
            calls = asyncio.gather(*map(client.get, "abc"), return_exceptions=True)
            await asyncio.to_thread(blocking.has_started.wait, DEADLINE_S)
            blocking.may_finish.set()
            errors = [(type(error), error.hint) for error in await calls]
            assert errors == [(kvctl.ClusterUnreachableError, "start it")] * 3
            assert blocking.setups == 1
            with pytest.raises(kvctl.ClusterUnreachableError):
                await client.get("d")
            assert blocking.setups == 2

    asyncio.run(main())


def test_closing_during_the_setup_neither_blocks_nor_sends_the_write() -> None:
    blocking = SlowSetup()

    async def main() -> None:
        client = AsyncCassandraClient("shop", lambda: blocking)
        write = asyncio.create_task(client.put("key", "v"))
        await asyncio.to_thread(blocking.has_started.wait, DEADLINE_S)
        client.close()
        blocking.may_finish.set()
        with pytest.raises(kvctl.InvalidRequestError, match="closed"):
            await write
        await client.aclose()

    asyncio.run(main())
    assert blocking.sent == []
    blocking.close.assert_called_once()


def test_no_public_method_relies_on_the_state_of_the_built_in_client() -> None:
    names = {*vars(BaseClient), *vars(kvctl.AsyncClient)}
    inherited = {name for name in names - {*vars(AsyncCassandraClient)} if name[0] != "_"}
    assert inherited == {"get", "put", "delete", "increment", "set_add", "set_remove"}
    with pytest.raises(kvctl.InvalidRequestError, match="`describe`"):
        asyncio.run(kvctl.connect_async(URL).describe())


@pytest.mark.parametrize(
    ("url", "options"),
    [
        (URL, {"level": "most"}),
        (URL, {"timeout_s": 0}),
        (URL, {"allow_stale": True}),
        (f"{URL}/a/b", {}),
    ],
)
def test_invalid_arguments_are_rejected_at_once(url: str, options: dict[str, Any]) -> None:
    with pytest.raises(kvctl.InvalidRequestError):
        kvctl.connect_async(url, **options)


@pytest.mark.slow
def test_creating_a_client_leaves_the_slow_import_of_the_driver_to_the_setup() -> None:
    program = (
        f"import kvctl, sys; kvctl.connect_async({URL!r}); sys.exit('cassandra' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
