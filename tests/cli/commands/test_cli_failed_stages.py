"""Tests that a command warns if it stores what a failed stage of a pipeline left behind."""

from __future__ import annotations

import pytest


@pytest.mark.parametrize(
    ("value", "stdin", "stored", "warns"),
    [
        ("-", {"piped": b""}, b"", True),
        ("-", {"piped": b"new"}, b"new", False),
        ("-", {"stdin": b""}, b"", False),
        ("", {"piped": b""}, b"", False),
    ],
)
def test_put_warns_about_an_empty_pipe(kvctl, simulated, value, stdin, stored, warns):
    result = kvctl("put", "doc", value, "-q", **stdin)
    assert (result.code, simulated.values("doc")) == (0, [stored])
    assert ("kvctl update" in result.stderr) == warns


@pytest.mark.parametrize(
    ("options", "stdin", "stored", "warns"),
    [
        (("--value", "-"), {"piped": b"new"}, b"-", True),
        (("--value", "-"), {}, b"-", False),
        (("--merge", "printf %s -"), {"piped": b""}, b"-", False),
        (("--merge", "grep absent | head -1"), {}, b"", True),
        (("--merge", "(echo broken >&2; false) | printf null"), {}, b"null", True),
        (("--merge", "printf null"), {}, b"null", False),
    ],
)
def test_resolve_warns_about_a_suspect_value(kvctl, simulated, options, stdin, stored, warns):
    simulated.write_siblings("cart", b"eggs", b"milk")
    result = kvctl("resolve", "cart", "-q", *options, **stdin)
    assert (result.code, simulated.values("cart")) == (0, [stored])
    assert ("warning: stored" in result.stderr) == warns


@pytest.mark.parametrize(
    ("stdin", "warns"),
    [
        ({"piped": b"put doc ne"}, True),
        ({"piped": b"put doc ne\nget doc"}, False),
        ({"stdin": b"put doc ne"}, False),
    ],
)
def test_batch_warns_about_a_write_that_may_be_truncated(kvctl, simulated, stdin, warns):
    result = kvctl("batch", "-q", **stdin)
    assert (result.code, simulated.values("doc")) == (0, [b"ne"])
    assert ("warning" in result.stderr) == warns


def test_a_rejected_write_is_not_reported_as_stored(kvctl, simulated):
    simulated.stop("n2", "n3")
    result = kvctl("put", "doc", "-", piped=b"")
    assert result.code == 3
    assert "warning" not in result.stderr
