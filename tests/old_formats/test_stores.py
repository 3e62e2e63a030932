"""Tests that real nodes serve the data that earlier releases stored."""

from pathlib import Path

import pytest

import kvctl
from tests.old_formats.make_store import EXPIRES_MS
from tests.old_formats.stores import RELEASE_FORMATS, expected_values, unpack_release


@pytest.mark.ci
@pytest.mark.parametrize("release", RELEASE_FORMATS)
def test_store_keeps_its_data_settings_and_faults(release: str, tmp_path: Path) -> None:
    home = unpack_release(release, tmp_path)
    expected = expected_values(home)
    cluster = kvctl.Cluster(name="shop", home=home)
    try:
        config = cluster.up().config
        assert (config.quorum.r, config.quorum.w, config.storage.durability) == (1, 2, "fsync")
        assert [fault.kind for fault in cluster.heal()] == ["link", "partition"]
        cluster.wait("converged", timeout_s=120)
        with cluster.client() as client:
            found = {
                key: sorted(map(bytes.decode, client.get(key, r=3).values)) for key in expected
            }
            assert found == expected
            assert len(list(client.scan("product:"))) == 90
            client.put("both", "resolved", w=3)
            assert client.get("both").value == b"resolved"
            if RELEASE_FORMATS[release] >= 8:
                check_key_types(client, visits=12)
                assert client.put("lock:a", "cy", if_revision=2).revision > 2
                cluster.restore(home / "backup", replace=True)
                check_key_types(client, visits=10)
    finally:
        cluster.down(purge=True)


def check_key_types(client: kvctl.Client, *, visits: int) -> None:
    assert client.get("visits", r=3).total == visits
    assert client.get("tags", r=3).elements == (b"blue", b"red")
    assert client.get("session", r=3).siblings[0].expires_ms == EXPIRES_MS
    assert client.get("lock:a").value == b"ben"
