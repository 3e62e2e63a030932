"""Tests of `kvctl scan --sort` and `--count`."""

import pytest

from kvctl.client import Client, scans

KEYS = ["a", "B", "é", "a\tb", "a b", "\U0001f600", "\uffff", *(f"k{n}" for n in range(40))]
IN_BYTE_ORDER = sorted(KEYS, key=str.encode)


@pytest.fixture
def filled(simulated, monkeypatch):
    monkeypatch.setattr(scans, "SCAN_PAGE_KEYS", 5)
    for key in (*KEYS, "A deleted key"):
        simulated.client.put(key, "v")
    simulated.client.delete("A deleted key")
    return simulated


@pytest.mark.parametrize("limit", [None, 1, 35, 1000, 10**30])
def test_every_format_has_the_order_of_a_sorted_dump(kvctl, filled, limit):
    scan = ("scan", "--sort", *(("--limit", str(limit)) if limit else ()))
    expected = IN_BYTE_ORDER[:limit]
    assert [line["key"] for line in kvctl("dump", "--sort").lines][:limit] == expected
    assert [line["key"] for line in kvctl(*scan, "-o", "jsonl").lines] == expected
    assert kvctl(*scan, "-0").text.split("\0") == [*expected, ""]
    lines = [kvctl("scan", key, "--sort", "--limit", "1").text for key in expected[:4]]
    assert kvctl(*scan).text.startswith("".join(lines))


@pytest.mark.parametrize("words", [("scan",), ("scan", "--keys-only"), ("dump",)])
def test_sorting_changes_only_the_order(kvctl, filled, words):
    filled.write_siblings("cart", b"eggs", b"milk")
    filled.client.increment("visits", 7)
    filled.client.set_add("tags", "x", "y")
    filled.client.put("session", b"\xff\0", ttl_s=3600)
    unsorted, in_order = kvctl(*words, "-o", "jsonl"), kvctl(*words, "--sort", "-o", "jsonl")
    assert in_order.lines == sorted(unsorted.lines, key=lambda line: line["key"].encode())
    assert in_order[0] == unsorted[0]


def test_a_count_includes_conflicts_and_fetches_no_values(kvctl, filled, monkeypatch):
    filled.write_siblings("cart", b"eggs", b"milk")
    scan, calls = Client.scan, []

    def record_scan(*arguments, **options):
        calls.append(options["keys_only"])
        return scan(*arguments, **options)

    monkeypatch.setattr(Client, "scan", record_scan)
    assert kvctl("scan", "--count") == (0, b"%d\n" % (len(KEYS) + 1), "")
    assert kvctl("scan", "k", "--count", "-o", "json").document == {"count": 40}
    assert kvctl("scan", "k", "--count", "--sort", "--limit", "7").text == "7\n"
    assert kvctl("scan", "absent", "--count") == (0, b"0\n", "")
    assert all(calls)


@pytest.mark.parametrize("words", [["k*"], ["-0"]])
def test_a_rejected_count_prints_no_number(kvctl, filled, words):
    assert kvctl("scan", "--count", *words)[:2] == (2, b"")


@pytest.mark.parametrize("option", ["--sort", "--count"])
def test_a_failed_scan_prints_nothing(kvctl, filled, option):
    filled.stop("n2", "n3")
    assert kvctl("scan", option)[:2] == (3, b"")
