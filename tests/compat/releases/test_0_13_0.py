"""Programs written against 0.13.0: key templates, `inspect` and the short form of `config set`."""

import pytest

pytestmark = pytest.mark.long


def test_a_key_from_a_template_is_inspected_on_a_dead_node(shell, tmp_path):
    (tmp_path / "orders.csv").write_text("user,id,item\nann,7,tea\n")
    shell("""
        kvctl up -n 3
        kvctl config set w 3
        kvctl load orders.csv --key-template 'order:{user}:{id}' --value item
        prints tea kvctl get order:ann:7
        kvctl kill n1
        kvctl inspect order:ann:7 -o json >copies.json
        prints dead json "['nodes']['n1']['state']" <copies.json
        kvctl inspect order:ann:7 -o plain >copies.tsv
        prints 3 grep -c tea copies.tsv
        kvctl inspect --node n1 --prefix order: -o jsonl >records.jsonl
        prints order:ann:7 json "['key']" <records.jsonl
    """)


def test_inspect_in_python(kvctl_proc, kvctl_client):
    kvctl_client.put("a", "1", w=3)
    copies = kvctl_proc.inspect("a").nodes.values()
    assert [version.value for copy in copies for version in copy.versions] == ["1"] * 3


def test_a_replaced_version_keeps_its_expiry(kvctl_client):
    kvctl_client.put("a", "1", ttl_s=3600)
    (version,) = kvctl_client.get("a").siblings
    assert version._replace(value=b"2").expires_ms == version.expires_ms is not None
