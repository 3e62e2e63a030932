"""Tests for loading the CSV that cqlsh's COPY TO and DSBulk write."""

import pytest

from tests.cli.cli_run import Command
from tests.cli.commands.test_cli_csv import stored_values
from tests.cli.fake_client import FakeClient

# Each value, as cqlsh 6.2 on Python 3.11 wrote it, and as DSBulk's CSV library (univocity) did.
CELLS = [
    (" a ", " a ", " a "),
    ('{"name":"al","n":1}', r'"{\"name\":\"al\",\"n\":1}"', r'"{\"name\":\"al\",\"n\":1}"'),
    ('say "hi"', r"say \"hi\"", r'"say \"hi\""'),
    ('"x"', r"\"x\"", r'"\"x\""'),
    (r"C:\tmp\new", r"C:\\\\tmp\\\\new", r"C:\tmp\new"),
    (r"\\host\share", r"\\\\\\\\host\\\\share", r"\\host\share"),
    ("a,end\\", r'"a,end\\\\"', r'"a,end\\"'),
    ("l1\r\nl2,x", r'"l1\\r\\nl2,x"', '"l1\r\nl2,x"'),
    ("a\u00a0b\x85", r"a\\xa0b\\x85", "a\u00a0b\x85"),
    (r"\N", r"\\\\N", r"\N"),
    ("", "", '""'),
]
VALUES = {f"k{number}": row[0] for number, row in enumerate(CELLS)}
EXPORTS = {
    "cqlsh": "".join(f"k{number},{row[1]}\r\n" for number, row in enumerate(CELLS)).encode(),
    "dsbulk": "".join(f"k{number},{row[2]}\n" for number, row in enumerate(CELLS)).encode(),
}


@pytest.mark.parametrize("dialect", EXPORTS)
@pytest.mark.parametrize("header", [b"", b"key,value\r\n"])
def test_an_export_loads_the_original_values(
    dialect: str, header: bytes, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-q", "--quoting", dialect, stdin=header + EXPORTS[dialect])
    assert (outcome.code, outcome.stderr, stored_values(store)) == (0, "", VALUES)


@pytest.mark.parametrize("dialect", EXPORTS)
@pytest.mark.parametrize("quoting", ["", "csv", "backslash", "cqlsh", "dsbulk"])
def test_any_other_quoting_suggests_the_right_one(
    dialect: str, quoting: str, kvctl: Command, store: FakeClient
) -> None:
    options = ["--quoting", quoting] if quoting else []
    outcome = kvctl("load", *options, stdin=b"key,value\n" + EXPORTS[dialect])
    assert (f"`--quoting {dialect}`" in outcome.stderr) == (quoting != dialect)


@pytest.mark.parametrize(
    ("options", "cell", "stored"),
    [
        (["--quoting", "backslash"], r'"say \"hi\""', None),
        (["--quoting", "backslash"], r'"C:\\"', '"C:\\"'),
        ([], r"{\"a\":1}", None),
        ([], r'"C:\"', "C:\\"),
        (["--quoting", "csv"], r"{\"a\":1}", r"{\"a\":1}"),
    ],
)
def test_an_escaped_quote_is_rejected_under_another_quoting(
    options: list[str], cell: str, stored: str | None, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options, stdin=f'key,value\na,{cell}\nb,"x"\n'.encode())
    assert (outcome.code, stored_values(store).get("a")) == (int(stored is None), stored)
    assert ("`--quoting cqlsh`" in outcome.stderr) == (stored is None)


@pytest.mark.parametrize(
    ("dialect", "row", "stored"),
    [
        ("cqlsh", r'b,"C:\\tmp"', "ac"),  # Python 3.9 writes these two rows.
        ("cqlsh", r'b,"1\n2,3"', "ac"),
        ("cqlsh", 'b,"open', "ac"),
        ("dsbulk", 'b,"x ""y"""', "ac"),
        ("dsbulk", 'b,"open', "a"),
    ],
)
def test_a_row_that_the_tool_cannot_have_written_is_rejected(
    dialect: str, row: str, stored: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "--quoting", dialect, stdin=f"key,value\na,1\n{row}\nc,3\n".encode())
    assert (outcome.code, sorted(stored_values(store))) == (1, list(stored))
    assert "line 3: " in outcome.stderr
    assert ("the rest of the input" in outcome.stderr) == ("c" not in stored)
