"""Tests that no argument of a client method raises a raw `TypeError` or `AttributeError`."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import closing

import pytest

import kvctl
from tests.unit.client.scripted_node import ScriptedCluster

pytestmark = pytest.mark.slow

WRONG = (object(), [], [1], {"a": 1}, "2", 1.5, None)
REQUIRED = {
    **{"key": "k", "value": "v", "node": "n1", "r": 1, "w": 1, "mode": "strict"},
    **{"count": 1, "number": 1, "keys": ["k"], "pairs": [("k", "v")], "elements": "a"},
}
INTERNAL = {"restore", "turn", "check_siblings"}
"""Methods of `Batch` that only kvctl's own tools call."""


def call(method, arguments: dict[str, object]) -> object:
    if "elements" in arguments:
        return method(arguments.pop("key"), arguments.pop("elements"), **arguments)
    return method(**arguments)


async def finish(result: object) -> None:
    if isinstance(result, AsyncIterator):
        await anext(result, None)
    elif isinstance(result, Iterator):
        next(result, None)
    elif inspect.isawaitable(result):
        await result
    elif isinstance(result, kvctl.Batch):
        result.get("k").wait()


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("kind", ["Client", "AsyncClient", "Batch"])
def test_a_wrong_type_is_accepted_or_reported_clearly(cluster: ScriptedCluster, kind: str) -> None:
    required = {**REQUIRED, "context": cluster.client().get("k").context}

    async def try_all(target: object) -> list[str]:
        failures = []
        for name, method in inspect.getmembers(target, inspect.ismethod):
            if name.startswith("_") or name in INTERNAL or (kind, name) == ("Batch", "scan"):
                continue
            parameters = inspect.signature(method).parameters
            valid = {key: required[key] for key, p in parameters.items() if p.default is p.empty}
            if name == "restore_value":
                valid["value"] = 1
            for parameter in parameters:
                for value in WRONG:
                    try:
                        await finish(call(method, {**valid, parameter: value}))
                        if isinstance(target, kvctl.Batch):
                            target.wait()
                    except kvctl.InvalidRequestError:
                        pass
                    except Exception as error:  # noqa: BLE001 - all are reported
                        # A TTL of 1.5 is valid, but the scripted nodes do not support expiry.
                        if (parameter, value) != ("ttl_s", 1.5):
                            failures.append(f"{name}({parameter}={value!r}): {error!r}")
        return failures

    client_class = kvctl.AsyncClient if kind == "AsyncClient" else kvctl.Client
    with closing(client_class(cluster.config(), cluster.keys_dir)) as client:
        assert asyncio.run(try_all(client.batch() if kind == "Batch" else client)) == []


@pytest.mark.parametrize("option", ["cluster", "home"])
def test_connect_reports_a_wrong_type(option: str) -> None:
    with pytest.raises(kvctl.InvalidRequestError, match=f"`{option}` must be"):
        kvctl.connect(**{option: 5})
