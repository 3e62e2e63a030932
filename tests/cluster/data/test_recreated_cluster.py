"""What a client says when its cluster is purged, and another one takes its name."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

import kvctl


@pytest.mark.slow
def test_an_earlier_client_is_told_to_connect_again(tmp_path: Path) -> None:
    cluster = kvctl.Cluster(name="shop", home=tmp_path, nodes=1)
    try:
        cluster.up()
        with (
            kvctl.connect("shop", home=tmp_path) as client,
            closing(kvctl.connect_async("shop", home=tmp_path)) as unused,
        ):
            client.put("k", "v")
            cluster.down(purge=True)
            with pytest.raises(kvctl.ClusterUnreachableError) as raised:
                client.get("k")
            assert "recreated" not in raised.value.message

            cluster.up()
            for request in (
                lambda: client.get("k"),
                lambda: client.put("k", "v"),
                lambda: asyncio.run(unused.get("k")),
            ):
                with pytest.raises(kvctl.ClusterUnreachableError, match="recreated") as raised:
                    request()
                assert "kvctl up" not in raised.value.hint
        with kvctl.connect("shop", home=tmp_path) as client:
            assert not client.get("k").found
    finally:
        cluster.down(purge=True)
