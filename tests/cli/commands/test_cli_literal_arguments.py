"""Tests for arguments that look like wildcards, options or standard input."""

import pytest

KEYS = ["-", "a:1"]


@pytest.fixture(autouse=True)
def stored(kvctl, simulated):
    for key in KEYS:
        kvctl("put", "--", key, "value")


@pytest.mark.parametrize(
    "line",
    [
        *("del -", "del a:1 -", "set add tags -", "set rm tags -"),
        *("del a:*", "del a:1 a:*", "del --prefix a:*", "del --prefix a:* --dry-run"),
        *("scan a:*", "conflicts a:*", "dump a:*", "del --prefix -- a: --dry-run"),
        *("put new \u2013blind", "set add tags a \u2013ttl 1h", "del a:1 \u2013q"),
        *("del --prefix b: --prefix a:", "incr new --by 1 --by 2"),
    ],
)
def test_an_argument_that_cannot_mean_what_it_says_is_rejected(kvctl, simulated, line):
    result = kvctl(*line.split(), "-o", "json", piped=b"a:1\n")
    assert (result.code, result.stdout, sorted(simulated.stored_keys())) == (2, b"", KEYS)


@pytest.mark.parametrize(
    ("line", "keys"),
    [
        ("del -- -", ["a:1"]),
        ("del -- a:*", KEYS),
        ("scan -- a:*", KEYS),
        ("dump -- a:*", KEYS),
        ("dump -- all.jsonl", KEYS),
        ("del --prefix -- a:*", KEYS),
        ("del --dry-run --prefix -- a:*", KEYS),
        ("del --prefix -- a:", ["-"]),
        ("del --prefix -- -", ["a:1"]),
        ("del --prefix --", KEYS),
        ("set add tags -- -", [*KEYS, "tags"]),
        ("put new -- \u2013blind", [*KEYS, "new"]),
    ],
)
def test_any_argument_is_literal_after_the_separator(kvctl, simulated, line, keys):
    result = kvctl(*line.split(), piped=b"a:1\n")
    assert (result.code, sorted(simulated.stored_keys())) == (0, keys)
    assert "warning" not in result.stderr


@pytest.mark.parametrize("line", ["del a:*", "del --prefix a:*"])
def test_a_real_key_with_an_asterisk_is_reachable(kvctl, simulated, line):
    kvctl("put", "a:*", "value")
    assert (kvctl("scan", "a:*").text, kvctl("conflicts", "a:*").code) == ("a:*\tvalue\n", 0)
    assert (kvctl(*line.split()).code, sorted(simulated.stored_keys())) == (0, KEYS)
