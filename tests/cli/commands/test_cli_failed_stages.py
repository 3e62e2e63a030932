"""Tests that a command does not store what a failed stage of a pipeline left behind."""

import pytest

SIBLINGS = [b"eggs", b"milk"]


@pytest.mark.parametrize(
    ("value", "stdin", "code", "stored"),
    [
        ("-", {"piped": b""}, 2, b"old"),
        ("-", {"piped": b"new"}, 0, b"new"),
        ("-", {"stdin": b""}, 0, b""),
        ("", {"piped": b""}, 0, b""),
    ],
)
def test_put_rejects_only_an_empty_pipe(kvctl, simulated, value, stdin, code, stored):
    kvctl("put", "doc", "old")
    result = kvctl("put", "doc", value, "-q", **stdin)
    assert (result.code, simulated.values("doc")) == (code, [stored])


@pytest.mark.parametrize("options", [["--value", "-"], ["-"]])
@pytest.mark.parametrize(
    ("piped", "code", "stored"), [(b"new", 0, [b"new"]), (b"-", 0, [b"-"]), (b"", 2, SIBLINGS)]
)
def test_resolve_reads_a_value_as_put_does(kvctl, simulated, options, piped, code, stored):
    simulated.write_siblings("cart", *SIBLINGS)
    result = kvctl("resolve", "cart", *options, piped=piped)
    assert (result.code, sorted(simulated.values("cart"))) == (code, stored)


@pytest.mark.parametrize(
    "command",
    [
        "true",
        "echo",
        "false | printf null",
        "false | yes | head -1",
        "(false | printf null) | cat",
        "false | printf null; echo",
        "merge() { false | printf null; }; merge",
        "trap true EXIT; false | printf null",
    ],
)
def test_a_merge_that_fails_or_prints_nothing_changes_nothing(kvctl, simulated, command):
    simulated.write_siblings("cart", *SIBLINGS)
    result = kvctl("resolve", "cart", "--merge", command)
    assert (result.code, sorted(simulated.values("cart"))) == (1, SIBLINGS)


@pytest.mark.parametrize(
    ("command", "stored"),
    [
        ("yes | head -1", b"y\n"),
        ("yes | head -1 && printf end", b"y\nend"),
        ("echo progress >&2; printf new", b"new"),
        ("cat | grep -q absent || printf none", b"none"),
    ],
)
def test_sigpipe_and_messages_do_not_fail_a_merge(kvctl, simulated, command, stored):
    simulated.write_siblings("cart", *SIBLINGS)
    result = kvctl("resolve", "cart", "--merge", command)
    assert (result.code, simulated.values("cart")) == (0, [stored])
    assert "warning" not in result.stderr


def test_a_merge_without_bash_changes_nothing(kvctl, simulated, monkeypatch, tmp_path):
    simulated.write_siblings("cart", *SIBLINGS)
    monkeypatch.setenv("PATH", str(tmp_path))
    result = kvctl("resolve", "cart", "--merge", "printf new")
    assert (result.code, sorted(simulated.values("cart"))) == (1, SIBLINGS)
    assert "bash" in result.stderr


def test_a_piped_batch_needs_no_final_newline(kvctl, simulated):
    result = kvctl("batch", "-q", piped=b"put doc new")
    assert (result.code, result.stderr, simulated.values("doc")) == (0, "", [b"new"])
