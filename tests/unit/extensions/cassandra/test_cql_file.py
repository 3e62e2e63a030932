"""Tests for splitting a CQL file into statements."""

from pathlib import Path

import pytest

from kvctl.extensions.cassandra.local.cql_file import FILE_BYTES_MAX, read_statements
from kvctl_node.errors import InvalidRequestError

STATEMENTS = [
    "INSERT INTO t (k) VALUES ('it''s; -- /* $$ \"')",
    'CREATE TABLE "a;""b" (k int /* one; */ PRIMARY KEY -- it\'s;\n)',
    "CREATE FUNCTION f() AS $$ char c = ';'; // don't\n return 1; $$",
    "begin unlogged batch DELETE FROM t; INSERT ('APPLY BATCH;'); apply /* ; */ batch",
    "USE last",
]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_only_a_bare_semicolon_ends_a_statement(
    tmp_path: Path, encoding: str, newline: str
) -> None:
    path = tmp_path / "schema.cql"
    text = "// first;\n" + ";; -- next;\n".join(STATEMENTS) + " /* end */"
    path.write_text(text, encoding, newline=newline)
    found = [(statement.line, statement.text) for statement in read_statements(path)]
    assert found == list(zip([2, 3, 5, 7, 8], STATEMENTS, strict=True))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("INSERT 'a;", "unterminated string"),
        ('USE "a;', "unterminated quoted name"),
        ("/* a;", "unterminated comment"),
        ("AS $$ a;", r"unterminated \$\$ string"),
        ("BEGIN BATCH a;\nb;", "unterminated batch"),
        ("source 'other.cql';", "SOURCE is a cqlsh command"),
    ],
)
def test_an_error_names_its_line(tmp_path: Path, text: str, problem: str) -> None:
    (path := tmp_path / "schema.cql").write_text(f"USE a;\n\n{text}\n")
    with pytest.raises(InvalidRequestError, match=f"line 3: {problem}"):
        read_statements(path)


def test_an_unreadable_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "latin").write_bytes(b"USE caf\xe9;")
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(FILE_BYTES_MAX + 1)
    for name in ("latin", "huge", "missing", ""):
        with pytest.raises(InvalidRequestError, match=r"cannot read|larger than"):
            read_statements(tmp_path / name)
