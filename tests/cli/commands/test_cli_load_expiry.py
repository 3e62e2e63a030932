"""Tests that `load` never stores a record permanently if the input says that it expires."""

import pytest

from tests.cli.cli_run import Command
from tests.support.simulated_store import SimulatedStore

LATER_MS = 4102444800000
WITH_TTL = {
    "JSON": b'{"key":"a","value":"1","ttl":60}{"key":"b","value":"2","ttl":null}',
    "another name": b'{"key":"a","value":"1","expiresAt":"noon"}{"key":"b","value":"2"}',
    "two words": b'{"key":"a","value":"1","expiration_ttl":60}{"key":"b","value":"2"}',
    "spelled out": b'{"key":"a","value":"1","time_to_live":60}{"key":"b","value":"2"}',
    "CSV": b"key,value,TTL\na,1,60\nb,2,-1\n",
    "pandas": b'{"columns":["key","value","ttl"],"data":[["a","1",60],["b","2",0]]}',
    "etcd": b'{"header":{"revision":4},"kvs":[{"key":"YQ==","value":"MQ==","lease":7587},'
    b'{"key":"Yg==","value":"Mg==","lease":"0"}]}',
}


def expiry_times(simulated: SimulatedStore) -> dict[str, int | None]:
    return {result.text: result.siblings[0].expires_ms for result in simulated.client.scan()}


@pytest.mark.parametrize("content", WITH_TTL.values(), ids=WITH_TTL)
def test_a_ttl_is_rejected_unless_it_is_ignored(
    content: bytes, kvctl: Command, simulated: SimulatedStore
) -> None:
    outcome = kvctl("load", stdin=content)
    assert (outcome.code, expiry_times(simulated)) == (1, {"b": None})
    assert "--ignore-ttl" in outcome.stderr
    outcome = kvctl("load", "-q", "--ignore-ttl", stdin=content)
    assert (outcome.code, outcome.stderr) == (0, "")
    assert expiry_times(simulated) == {"a": None, "b": None}


@pytest.mark.parametrize(
    "content",
    [
        b"key,value,expires_ms\na,1,%d\nb,2,\nc,3,978307200000\n",
        b"key,value,enc,ttl,expires_ms\na,MQ==,base64,60,%d.0\nb,2,utf-8\n",
        b'{"key":"a","value":"1","ttl":60,"expires_ms":%d}{"key":"b","value":"2"}',
        b'{"columns":["key","value","expires_ms"],"data":[["a","1",%d],["b","2",null]]}',
    ],
)
def test_expires_ms_applies_in_every_format(
    content: bytes, kvctl: Command, simulated: SimulatedStore
) -> None:
    assert kvctl("load", stdin=content % LATER_MS).code == 0
    assert expiry_times(simulated) == {"a": LATER_MS, "b": None}
    assert simulated.values("a") == [b"1"]


@pytest.mark.parametrize("cell", [b"soon", b"0", b"4.1E+12", b"9" * 30])
def test_an_invalid_expiry_cell_is_rejected(
    cell: bytes, kvctl: Command, simulated: SimulatedStore
) -> None:
    outcome = kvctl("load", stdin=b"key,value,expires_ms\na,1,%b\n" % cell)
    assert (outcome.code, simulated.stored_keys()) == (1, [])


@pytest.mark.parametrize("time", [3_600_000, LATER_MS // 1000, 978_307_199_999])
@pytest.mark.parametrize(
    "content",
    [
        b"key,value,expires_ms\na,1,%d\n",
        b'{"key":"a","value":"1","expires_ms":%d}',
        b'{"key":"a","siblings":[{"value":"1"},{"value":"2","expires_ms":%d}]}',
        b'{"key":"a","type":"counter","total":1,"expires_ms":%d}',
        b'{"columns":["key","value","expires_ms"],"data":[["a","1",%d]]}',
    ],
)
def test_a_time_before_2001_is_a_mistaken_unit(
    content: bytes, time: int, kvctl: Command, simulated: SimulatedStore
) -> None:
    outcome = kvctl("load", stdin=content % time)
    assert (outcome.code, simulated.stored_keys()) == (1, [])
    assert "milliseconds" in outcome.stderr


@pytest.mark.parametrize("format", ["auto", "json"])
def test_the_copy_of_a_dumped_value_keeps_its_expiry(
    format: str, kvctl: Command, simulated: SimulatedStore
) -> None:
    simulated.client.put("a", "1", expires_ms=LATER_MS)
    options = ("--format", format, "--key-template", "copy:{key}", "--value", "value")
    assert kvctl("load", *options, stdin=kvctl("dump").stdout).code == 0
    assert expiry_times(simulated) == {"a": LATER_MS, "copy:a": LATER_MS}


@pytest.mark.parametrize(
    ("options", "key"),
    [("--key-template session:{key}", "session:live"), ("--key key --value value", "live")],
)
def test_chosen_columns_keep_a_session_expiring_and_an_expired_one_out(
    options: str, key: str, kvctl: Command, simulated: SimulatedStore
) -> None:
    content = b"key,value,expires_ms\nlive,1,%d\nover,2,978307200000\n" % LATER_MS
    assert kvctl("load", *options.split(), stdin=content).code == 0
    assert expiry_times(simulated) == {key: LATER_MS}


@pytest.mark.parametrize(
    "content", [b"id,ttl,expires_ms\na,60,5\n", b'{"id":"a","ttl":"60","expires_ms":"5"}']
)
def test_the_fields_of_a_whole_row_are_data(
    content: bytes, kvctl: Command, simulated: SimulatedStore
) -> None:
    outcome = kvctl("load", "-q", "--key=id", stdin=content)
    assert (outcome.code, outcome.stderr, expiry_times(simulated)) == (0, "", {"a": None})
    assert simulated.values("a") == [b'{"id":"a","ttl":"60","expires_ms":"5"}']


@pytest.mark.parametrize(
    ("content", "name"),
    [
        (b"sku,name,price,expiry\na,tea,3,2031-01-02\nb,milk,1,2020-01-02\n", "expiry"),
        (
            b'{"sku":"a","name":"call","expiration":"2031-01-17"}'
            b'{"sku":"b","name":"put","expiration":"2020-01-17"}',
            "expiration",
        ),
    ],
)
def test_a_time_beside_a_chosen_column_is_data_and_is_reported_once(
    content: bytes, name: str, kvctl: Command, simulated: SimulatedStore
) -> None:
    load = ("load", "-q", "--key", "sku", "--value", "name")
    outcome = kvctl(*load, stdin=content)
    assert (outcome.code, expiry_times(simulated)) == (0, {"a": None, "b": None})
    assert outcome.stderr.count(f"did not apply {name!r} as an expiry") == 1
    outcome = kvctl(*load, "--ignore-ttl", stdin=content)
    assert (outcome.code, outcome.stderr) == (0, "")
