"""Programs written against 0.12.0: reads without repair, CSV dialects and new JSON fields."""

import pytest

pytestmark = pytest.mark.long


def test_a_config_without_nodes_and_a_cqlsh_export(shell, tmp_path):
    (tmp_path / "limits.toml").write_text("[limits]\nvalue_bytes_max = 2000000\n")
    (tmp_path / "export.csv").write_text('key,value\na,"{\\"n\\":1}"\n')
    shell("""
        kvctl config check limits.toml
        kvctl up -n 1 --config limits.toml
        kvctl load export.csv --quoting cqlsh
        prints '{"n":1}' kvctl get a --repair none
        kvctl del a
        kvctl load export.csv --quoting dsbulk
        prints '{"n":1}' kvctl get a
    """)


def test_a_read_without_repair_in_python(kvctl_client):
    kvctl_client.put("a", "1")
    assert kvctl_client.get("a", repair="none").value == b"1"


def test_a_verdict_lists_the_guarantees_that_it_did_not_check():
    from kvctl.check import History, check

    history = History.parse("""
        {"process": 0, "type": "invoke", "f": "add", "value": 1}
        {"process": 0, "type": "ok", "f": "add", "value": 1}
        {"process": 0, "type": "invoke", "f": "read"}
        {"process": 0, "type": "ok", "f": "read", "value": 1}
    """)
    verdict = check(history, "counter", promised=["recency", "siblings"])
    assert list(verdict.unchecked) == ["siblings"]
