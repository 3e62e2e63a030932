"""Tests that a value which replaces siblings expires when the last of them would have."""

import pytest

from kvctl.dashboard.actions.key_requests import resolve_siblings
from kvctl.dashboard.key_browser.requests import KeyStore

HOUR_MS = 3_600_000
YEAR_2100_MS = 4_102_444_800_000
TOMBSTONE = "tombstone"


def with_value(kvctl, simulated):
    assert kvctl("resolve", "cart", "--value", "new").code == 0


def with_merge(kvctl, simulated):
    assert kvctl("resolve", "cart", "--merge", "printf new").code == 0


def on_the_conflicts_page(kvctl, simulated):
    dots = [version.dot for version in simulated.client.get("cart").siblings]
    resolve_siblings(simulated.engine, "cart", dots, lambda _: b"new")


def in_the_key_browser(kvctl, simulated):
    store = KeyStore(lambda: simulated.engine)
    store.write(store.read("cart"), b"new")


@pytest.mark.parametrize(
    "resolve", [with_value, with_merge, on_the_conflicts_page, in_the_key_browser]
)
@pytest.mark.parametrize(
    ("other", "expected_ms"),
    [(YEAR_2100_MS - HOUR_MS, YEAR_2100_MS), (TOMBSTONE, YEAR_2100_MS), (None, None)],
)
def test_the_new_value_lives_as_long_as_the_key(kvctl, simulated, resolve, other, expected_ms):
    client = simulated.client
    if other == TOMBSTONE:
        client.delete("cart", blind=True)
    else:
        client.put("cart", "eggs", blind=True, expires_ms=other)
    client.put("cart", "milk", blind=True, expires_ms=YEAR_2100_MS)
    resolve(kvctl, simulated)
    [version] = client.get("cart", r="all").siblings
    assert (version.value, version.expires_ms) == (b"new", expected_ms)
