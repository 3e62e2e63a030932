"""Tests that JSON from other programs is loaded correctly or rejected with a useful hint."""

import bz2
import gzip
import io
import json
import lzma
import tarfile
import zipfile
from pathlib import Path

import pytest

from kvctl_node.shell_quoting import shell_quote
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient


def test_each_unreadable_record_is_rejected_individually(kvctl: Command, store: FakeClient) -> None:
    deep = b"[" * 300_000 + b"]" * 300_000  # Deep enough to overflow an 8 MiB stack.
    lines = (
        b'{"key":"a","value":"1"}\n'
        b'{"key":"deep","value":"1","more":' + deep + b"}\n" + deep + b"\n"
        rb'{"key":"half","value":"\ud83d"}' + b"\n"
        b'{"key":"b","value":"\xff"}\n'
        rb'{"key":"pair","value":"\ud83d\ude00"}' + b"\n"
        b'{"key":"z","value":"1"}\n'
    )
    outcome = kvctl("load", stdin=lines)
    assert outcome.code == 1
    *rejections, hint, encoding_hint, summary = outcome.stderr.splitlines()
    assert hint == 'hint: write each record as {"key": "...", "value": "..."}'
    assert "--encoding windows-1252" in encoding_hint
    assert rejections == [
        "line 2: invalid record: the input is nested too deeply",
        "line 3: invalid record: Expected `object`, got `array`",
        "line 4: invalid record: a string contains an unpaired Unicode surrogate",
        "line 5: invalid record: invalid UTF-8 (byte 0xff)",
    ]
    assert "4 rejected" in summary
    assert store.objects.keys() == {"a", "pair", "z"}


def test_a_trailing_comma_rejects_its_record_and_names_its_line(
    kvctl: Command, store: FakeClient
) -> None:
    content = b'[{\n"key": "a",\n"value": "1",\n},\n{"key": "b", "value": [1.10, NaN]}]'
    outcome = kvctl("load", "-o", "json", stdin=content)
    assert (outcome.code, outcome.error["line"]) == (1, 3)
    assert stored_values(store) == {"b": "[1.10, null]"}


ETCD = '{"header":{"cluster_id":14841639068965178418,"revision":4},"kvs":[%s],"count":2}'
ETCD_PAIR = '{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}'
CONSUL = '[{"key":"a","flags":0,"value":"MQ=="}]'


def stored_values(store: FakeClient) -> dict[str, str]:
    return {key: (store.get(key).value or b"").decode() for key in store.objects}


@pytest.mark.parametrize(
    ("content", "options", "expected"),
    [
        ('{"key":"a","value":{"n": 3804086584686624768}}', "", {"a": '{"n": 3804086584686624768}'}),
        ('{"key":"a","value":[\n  1.10,\n  1e400\n]}', "", {"a": "[1.10,1e400]"}),
        ('{"key":"a","value":false}', "", {"a": "false"}),
        (
            '[{"key":1700000000000000001,"value":"x"},{"key":1700000000000000002,"value":"y"}]',
            "",
            {"1700000000000000001": "x", "1700000000000000002": "y"},
        ),
        ('[{"id":1,"n":1.0},{"id":2}]', "--key id", {"1": '{"id":1,"n":1.0}', "2": '{"id":2}'}),
        ('{"ID":"a","n":"al"}', "--key id --value n", {"a": "al"}),
        ('{"a": "1", "b": 2}', "", {"a": "1", "b": "2"}),
        ('{"key1": "a", "key2": "b"}', "", {"key1": "a", "key2": "b"}),
        ('{"key": "a", "value": "b"}', "--format map", {"key": "a", "value": "b"}),
        (ETCD % f'{ETCD_PAIR},{{"key":"Yg=="}}', "", {"a": "1", "b": ""}),
        ('{"header":{"revision":1}}', "", {}),
        ('{"columns":["sku"],"data":[]}', "", {}),
        ('[{"Key":"a","Flags":0,"Value":"MQ==","LockIndex":0}]', "", {"a": "1"}),
    ],
)
def test_json_in_other_shapes_is_loaded_exactly(
    content: str, options: str, expected: dict[str, str], kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content.encode())
    assert outcome.code == 0, outcome.stderr
    assert stored_values(store) == expected


@pytest.mark.parametrize(
    ("content", "named"),
    [
        ('{"kye": "a", "value": "b"}', "'kye'"),
        ('{"kye": "a", "vlaue": "b"}', "'vlaue'"),
        ('{"Key": "a", "Value": "b"}', "--key Key --value Value"),
        ('{"key": "a", "val": "b"}', "--value"),
        ('{"name": "al"}\n{"name": "bo"}', "--key"),
        ('[{"name": "al"}]', "--key"),
        ('["k1","a"]\n["k2","b"]', "invalid record"),
        ('{"records": [{"key": "a", "value": "b"}]}', "--key key --value value"),
        ('{"key": true, "value": "b"}', "must be a string or a number"),
        ('{"key": "a", "value": null}', "no value"),
        ('{"key": "a", "value": 1234, "enc": "base64"}', "not valid base64"),
        (ETCD % '{"key":"YQ=="}', "--keys-only"),
    ],
)
def test_json_that_could_be_misread_is_rejected(
    content: str, named: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (1, {})
    assert named in outcome.stderr


@pytest.mark.parametrize("from_file", [False, True], ids=["pipe", "file"])
@pytest.mark.parametrize(
    ("content", "name", "key"),
    [
        (ETCD_PAIR, "etcd", "YQ=="),
        (f"[{ETCD_PAIR}]", "etcd", "YQ=="),
        ('{"key":"YQ==","mod_revision":"2","value":"MQ=="}', "etcd", "YQ=="),
        (CONSUL, "consul", "a"),
        (json.dumps(json.loads(CONSUL), indent="\t"), "consul", "a"),
        ('{"key":"a","flags":42,"value":"MQ==","namespace":"n","partition":"p"}', "consul", "a"),
    ],
)
def test_ambiguous_export_is_decoded_only_on_request(
    content: str,
    name: str,
    key: str,
    from_file: bool,
    kvctl: Command,
    store: FakeClient,
    tmp_path: Path,
) -> None:
    file = tmp_path / "export.json"
    file.write_text(content)
    source, stdin = (str(file), b"") if from_file else ("-", content.encode())

    outcome = kvctl("load", source, stdin=stdin)
    assert (outcome.code, stored_values(store)) == (2, {})
    error, hint = outcome.stderr.splitlines()
    assert "base64" in error
    assert f"`--format {name}` to decode" in hint
    assert "`--format json`" in hint

    assert kvctl("load", source, "--format", name, stdin=stdin).code == 0
    assert stored_values(store) == {"a": "1"}
    store.objects.clear()
    assert kvctl("load", source, "--format", "json", stdin=stdin).code == 0
    assert stored_values(store) == {key: "MQ=="}


@pytest.mark.parametrize(
    "first",
    ['{"key":"dir/","flags":0,"value":""}', '{"key":"Yg==","mod_revision":1}', "exporting..."],
    ids=["consul folder", "empty etcd value", "log line"],
)
def test_an_export_is_recognized_when_its_first_line_has_no_value(
    first: str, kvctl: Command, store: FakeClient
) -> None:
    second = ETCD_PAIR if "mod_revision" in first else CONSUL.strip("[]")
    outcome = kvctl("load", stdin=f"{first}\n{second}\n".encode())
    assert (outcome.code, stored_values(store)) == (2, {})
    assert "`--format json`" in outcome.stderr


@pytest.mark.parametrize(
    "content",
    [
        '{"key":"a","flags":0,"value":"not base64"}',
        '{"key":"a","flags":["new"],"value":"MQ=="}',
        '{"key":"a","flags":0,"value":"MQ==","owner":"al"}',
        '{"key":"a","flags":0,"value":"MQ==","enc":"utf-8"}',
        '{"key":"user:1","mod_revision":2,"value":"MQ=="}',
        '{"key":"YQ==","mod_revision":2,"value":"not base64"}',
        '{"key":"YQ==","mod_revision":2,"value":"MQ==","enc":"utf-8"}',
    ],
)
def test_record_that_only_resembles_an_export_is_loaded_unchanged(
    content: str, kvctl: Command, store: FakeClient
) -> None:
    record = json.loads(content)
    outcome = kvctl("load", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (0, {record["key"]: record["value"]})


@pytest.mark.parametrize(
    ("text", "encoding", "options"),
    [
        ("BZh1,red\n", "utf-8", []),
        ("ÿþ1,red\n", "latin-1", ["--encoding", "latin-1"]),
        ("\ufeffc1,red\n", "utf-8", ["--encoding", "UTF8"]),
        ("\ufeffc1,red\n", "utf-16-be", ["--encoding", "utf-16-be"]),
        ("色1,red\n", "utf-16-le", ["--encoding", "utf-16-le"]),
    ],
)
def test_the_first_bytes_of_a_key_are_not_mistaken_for_a_signature(
    text: str, encoding: str, options: list[str], kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "--no-header", *options, stdin=text.encode(encoding))
    key = text.removeprefix("\ufeff").partition(",")[0]
    assert (outcome.code, stored_values(store)) == (0, {key: "red"})


@pytest.mark.parametrize("first", [b'ey":"a","value":"1"}\n', b"10:15:02, started\n"])
def test_invalid_first_line_does_not_stop_the_load(
    first: bytes, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=first + b'{"key":"b","value":"2"}\n')
    assert outcome.code == 1
    assert store.objects.keys() == {"b"}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("layout", [{}, {"indent": 2}], ids=["in a line", "over several lines"])
@pytest.mark.parametrize("array", [False, True], ids=["one by one", "array"])
def test_dump_loads_after_reformatting_and_reencoding(
    encoding: str, layout: dict[str, int], array: bool, kvctl: Command, store: FakeClient
) -> None:
    for key in ("a", "größe", "[{"):
        store.put(key, f"{key},]")
    records = kvctl("dump").lines
    expected = dict(store.objects)
    store.objects.clear()
    texts = [json.dumps(records, **layout)] if array else [json.dumps(r, **layout) for r in records]
    outcome = kvctl("load", stdin="\r\n".join(texts).encode(encoding))
    assert outcome.code == 0, outcome.stderr
    assert {key: stored.siblings for key, stored in store.objects.items()} == {
        key: stored.siblings for key, stored in expected.items()
    }


RECORDS = b"id,name\n1,al\n2,bo\n"


@pytest.mark.parametrize(
    "content",
    [
        gzip.compress(RECORDS),
        gzip.compress(RECORDS.decode().encode("utf-16")),
        gzip.compress(RECORDS[:10]) + gzip.compress(b"") + gzip.compress(RECORDS[10:]) + bytes(9),
        gzip.compress(RECORDS[:13] + (b" " * 999 + b"\n") * 200 + RECORDS[13:]),
    ],
    ids=["plain", "UTF-16", "several members", "several chunks"],
)
def test_gzip_is_read_directly(
    content: bytes, kvctl: Command, store: FakeClient, tmp_path: Path
) -> None:
    file = tmp_path / "users"
    file.write_bytes(content)
    for source, stdin in ((str(file), b""), ("-", content)):
        store.objects.clear()
        outcome = kvctl("load", source, "--key", "id", "--value", "name", stdin=stdin)
        assert (outcome.code, stored_values(store)) == (0, {"1": "al", "2": "bo"})


def test_damaged_gzip_is_an_error_and_stores_no_partial_row(
    kvctl: Command, store: FakeClient
) -> None:
    content = gzip.compress(b"key,value\na,1\nb,23456\n", compresslevel=0)
    outcome = kvctl("load", stdin=content[:-11])
    assert (outcome.code, stored_values(store)) == (2, {"a": "1"})
    assert "truncated" in outcome.stderr
    outcome = kvctl("load", stdin=content.replace(b"234", b"999"))
    assert (outcome.code, stored_values(store)) == (2, {"a": "1"})
    assert "corrupt" in outcome.stderr


FRAMES = {
    "columns": '{"sku":{"0":"a1","1":"a2"},"price":{"0":5,"1":6.10}}',
    "sorted columns": '{"sku":{"1":"a2","0":"a1"},"price":{"1":6.10,"0":5}}',
    "split": '{"columns":["sku","price"],"index":[0,1],"data":[["a1",5],["a2",6.10]]}',
    "table": '{"schema":{"pandas_version":"1.4.0"},"data":[{"sku":"a1","price":5},'
    '{"sku":"a2","price":6.10}]}',
}


@pytest.mark.parametrize("content", FRAMES.values(), ids=FRAMES)
def test_a_data_frame_is_read_by_row(content: str, kvctl: Command, store: FakeClient) -> None:
    outcome = kvctl("load", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (2, {})
    assert "--key" in outcome.stderr and "'sku', 'price'" in outcome.stderr
    assert kvctl("load", "--key", "sku", stdin=content.encode()).code == 0
    assert stored_values(store)["a2"] == '{"sku":"a2","price":6.10}'
    renamed = content.replace("sku", "key").replace("price", "value")
    assert kvctl("load", stdin=renamed.encode()).code == 0
    assert stored_values(store) == {"a1": "5", "a2": "6.10"}


@pytest.mark.parametrize(
    ("content", "key"),
    [
        ('{"0":{"sku":"a1","price":5},"1":{"sku":"a2","price":6}}', "sku"),
        ('{"sku":{"3":"a1","7":"a2"},"price":{"3":5,"7":6}}', "sku"),
        ('{"price":{"a1":5,"a2":6},"stock":{"a1":0,"a2":1}}', "index"),
    ],
)
def test_a_map_that_may_be_a_data_frame_is_read_by_row_only_on_request(
    content: str, key: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-q", stdin=content.encode())
    assert (outcome.code, store.objects.keys()) == (0, json.loads(content).keys())
    store.objects.clear()
    assert kvctl("load", "--key", key, "--value", "price", stdin=content.encode()).code == 0
    assert stored_values(store) == {"a1": "5", "a2": "6"}


@pytest.mark.parametrize(
    "content",
    [
        '{"al":{"city":"Oslo","age":3},"bo":{"city":"Rome","age":4}}',
        '{"u1":{"name":"al","city":"Oslo"},"u2":{"name":"bo","city":"Rome"}}',
        '{"a":[1,2],"b":[3,4]}',
        '{"columns":["a"],"data":["b"]}',
        '{"columns":"a","data":"b"}',
        '{"columns":["a"],"index":[0,1],"data":[["b"]]}',
        '{"a":{"0":1,"1":2},"b":{"0":3}}',
        '{"Item":{"name":"pen"}}',
    ],
)
def test_an_ordinary_map_of_objects_has_no_warning(
    content: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-q", stdin=content.encode())
    assert (outcome.stderr, store.objects.keys()) == ("", json.loads(content).keys())


@pytest.mark.parametrize(
    ("content", "path", "keys"),
    [
        ('{"_id":{"$oid":"65a1"}}', "_id.$oid", {"65a1"}),
        ('{"_id":{"$oid":"65a1"}}\n{"_id":{"$oid":"65a2"}}', "_id.$oid", {"65a1", "65a2"}),
        ('{"Item":{"n":{"N":"1"},"id":{"S":"u1"}}}', "Item.id.S", {"u1"}),
        ('{"Item":{"id":{"S":"u1"}}}\n{"Item":{"id":{"S":"u2"}}}', "Item.id.S", {"u1", "u2"}),
    ],
)
def test_the_hint_for_a_document_export_names_the_path_of_its_key(
    content: str, path: str, keys: set[str], kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (1, {})
    assert f"`--key {shell_quote(path)}`" in outcome.stderr
    assert "--format map" not in outcome.stderr
    assert kvctl("load", "--key", path, stdin=content.encode()).code == 0
    assert store.objects.keys() == keys


@pytest.mark.parametrize(
    ("content", "options", "expected"),
    [
        (
            '{"a":{"b":"nested"},"a.b":"literal","v":[7,8]}',
            "--key a.b --value v.1",
            {"literal": "8"},
        ),
        ('{"a.b":{"C.d":"x"},"v":{"w":1.10}}', "--key a.b.c.d --value v.w", {"x": "1.10"}),
        ('{"Items":[{"id":{"S":"u1"}}],"Count":1}', "--key id.S", {"u1": '{"id":{"S":"u1"}}'}),
        ('{"id":1,"parts":[{"id":2}]}', "--key id --value id", {"1": "1"}),
        ('{"links":[{"to":1}],"rows":[{"id":2}]}', "--key id", {"2": '{"id":2}'}),
    ],
)
def test_a_path_selects_a_nested_field(
    content: str, options: str, expected: dict[str, str], kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (0, expected)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("content", "options", "refused"),
    [
        ('{"a":"1","b":null}', "", 1),
        ('{"key":null,"value":"1"}\n{"key":"a","value":"1"}', "", 1),
        ('{"key":"b","siblings":[]}\n{"key":"c","siblings":[{}]}\n{"key":"a","value":1}', "", 2),
        ('[{"id":{"n":1},"v":1},{"id":"b","v":null},{},{"id":"a","v":1}]', "--key id --value v", 3),
        ('{"rows":[{"id":"b"},7,{"id":"a","v":1}]}', "--key id --value v", 2),
        (ETCD % f'{{"value":"MQ=="}},{{"key":"Yg==","value":"!"}},{ETCD_PAIR}', "", 2),
        ('[{"flags":0},{"key":"a","flags":0,"value":"MQ=="}]', "--format consul", 1),
        ("key,value,enc\nb,6869,hex\na,1,\n", "", 1),
        ("key\tvalue\na\t1\nb\t2\\", "--quoting backslash", 1),
    ],
)
def test_a_bad_record_is_counted_and_the_others_are_loaded(
    content: str, options: str, refused: int, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "-o", "json", *options.split(), stdin=content.encode())
    assert (outcome.code, outcome.document["refused"]) == (1, refused)
    assert stored_values(store) == {"a": "1"}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("content", "options", "named"),
    [
        (b'{"a":"1"}', "--format map --key a", "--key"),
        (b'{"key":"a","value":"1"}', "--format json --header", "--header"),
        (b"a,1,x\n", "--no-header --key 1", "--value"),
        (b"key,value\na,1\n", "--value color", "'color'"),
        (b"key,value\na,\x81\n", "--encoding windows-1252", "--encoding"),
        (b"| k\xe9y | value |\n|---|---|\n| a | 1 |\n", "", "--encoding"),
    ],
)
def test_input_that_contradicts_its_options_stores_nothing(
    content: bytes, options: str, named: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", *options.split(), stdin=content)
    assert (outcome.code, store.objects) == (2, {})
    assert named in outcome.stderr


@pytest.mark.parametrize(("pages", "code"), [([True], 1), ([True, False], 0)])
def test_an_etcd_export_without_its_last_page_is_loaded_but_fails(
    pages: list[bool], code: int, kvctl: Command, store: FakeClient
) -> None:
    page = {"header": {"revision": 4}, "kvs": [json.loads(ETCD_PAIR)]}
    content = "".join(json.dumps(page | {"more": more}) for more in pages)
    outcome = kvctl("load", "-q", stdin=content.encode())
    assert (outcome.code, stored_values(store)) == (code, {"a": "1"})
    assert outcome.stderr.count("incomplete") == code


@pytest.mark.parametrize(
    ("rows", "others", "code"),
    [
        ("kvs", {"more": True}, 1),
        ("kvs", {"more": False}, 0),
        ("Items", {"LastEvaluatedKey": {"id": "a"}}, 1),
        ("Items", {"LastEvaluatedKey": {}}, 0),
        ("Items", {"NextToken": "YQ=="}, 1),
        ("Items", {"NextToken": ""}, 0),
        ("Items", {"NextToken": None, "more": True}, 0),
    ],
)
def test_a_page_that_names_a_next_one_fails_also_with_chosen_fields(
    rows: str, others: dict, code: int, kvctl: Command, store: FakeClient
) -> None:
    content = json.dumps({rows: [{"id": "a", "n": "1"}], **others}).encode()
    outcome = kvctl("load", "--key", "id", "--value", "n", stdin=content)
    assert (outcome.code, stored_values(store)) == (code, {"a": "1"})


def dynamodb_page(keys: str, cursor: dict | None) -> dict:
    page = {"Items": [{"id": {"S": key}} for key in keys], "Count": len(keys)}
    return page if cursor is None else page | {"LastEvaluatedKey": cursor}


@pytest.mark.parametrize("pages", [["ab", "c"], ["", "a", "", "bc"], ["abc", ""], [""]])
@pytest.mark.parametrize(("last_cursor", "code"), [(None, 0), ({}, 0), ({"id": {"S": "z"}}, 1)])
def test_the_pages_of_a_dynamodb_scan_are_loaded_in_sequence(
    pages: list[str], last_cursor: dict | None, code: int, kvctl: Command, store: FakeClient
) -> None:
    objects = [dynamodb_page(keys, {"id": {"S": "z"}}) for keys in pages[:-1]]
    objects.append(dynamodb_page(pages[-1], last_cursor))
    content = "".join(json.dumps(page, indent=4) for page in objects)
    outcome = kvctl("load", "-q", "--key", "id.S", "--value", "id.S", stdin=content.encode())
    assert (outcome.code, outcome.stderr.count("incomplete")) == (code, code)
    assert stored_values(store) == {key: key for key in "".join(pages)}


@pytest.mark.parametrize("field", [b'"id":2', b'"customer":"al"'])
def test_a_rejected_order_with_items_is_not_a_page(
    field: bytes, kvctl: Command, store: FakeClient
) -> None:
    content = b'{"id":1,"v":"a"}{%b,"Items":[{"id":1,"v":"b"}]}' % field
    outcome = kvctl("load", "--key", "id", "--value", "v", stdin=content)
    assert (outcome.code, stored_values(store)) == (1, {"1": "a"})


ROWS = b"key,value\na,1\nb,2\nc,3\n"


def tar_archive(mode: str, variant: int) -> bytes:
    member, file = tarfile.TarInfo("rows.csv"), io.BytesIO()
    member.size = len(ROWS)
    with tarfile.open(fileobj=file, mode=mode, format=variant) as archive:
        archive.addfile(member, io.BytesIO(ROWS))
    return file.getvalue()


def zip_archive() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("rows.csv", ROWS)
    return file.getvalue()


@pytest.mark.parametrize(
    ("content", "command"),
    [
        (tar_archive("w:gz", tarfile.GNU_FORMAT), "tar -xOf"),
        (tar_archive("w", tarfile.PAX_FORMAT), "tar -xOf"),
        (zip_archive(), "unzip -p"),
        (bz2.compress(ROWS), "bzip2 -dc"),
        (lzma.compress(ROWS), "xz -dc"),
    ],
    ids=["tar.gz", "tar", "zip", "bzip2", "xz"],
)
def test_an_archive_is_rejected_with_the_command_that_extracts_it(
    content: bytes, command: str, kvctl: Command, store: FakeClient
) -> None:
    outcome = kvctl("load", "--no-header", stdin=content)
    assert (outcome.code, store.objects) == (2, {})
    assert command in outcome.stderr
