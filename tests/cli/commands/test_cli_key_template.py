"""Tests for `load --key-template`."""

import pytest

from tests.cli.commands.test_cli_csv import stored_values

ORDERS = b"user,id,item\nal,1,tea\nbo,1,jam\n"
ROWS = '{"user":"al","id":1,"item":"tea"},{"user":"bo","id":1,"item":"jam"}'
BY_NAME = "o:{user}:{id} --value item"


@pytest.mark.parametrize(
    ("content", "options"),
    [
        (ORDERS.decode(), BY_NAME),
        ("Orders\nID\tUser\tValue\n1\tal\ttea\n1\tbo\tjam\n", "o:{user}:{id}"),
        ("1,al,tea,\n1,bo,jam,x\n", "o:{2}:{1} --value 3 --no-header"),
        ("al,tea\nbo,jam\n", "o:{1}:1 --no-header"),
        ("| user | id | item |\n|---|---|---|\n| al | 1 | tea |\n| bo | 1 | jam |\n", BY_NAME),
        (f"[{ROWS}]", BY_NAME),
        (f'{{"id":7,"Items":[{ROWS}]}}', BY_NAME),
        ('{"k":["al",1],"v":"tea"}\n{"k":["bo",1],"v":"jam"}', "o:{k.0}:{k.1} --value v"),
        ('{"id":{"al":1,"bo":1},"v":{"al":"tea","bo":"jam"}}', "o:{index}:{id} --value v"),
        ('{"columns":["user","id","item"],"data":[["al",1,"tea"],["bo",1,"jam"]]}', BY_NAME),
    ],
)
def test_every_format_builds_the_same_keys(content, options, kvctl, store):
    outcome = kvctl("load", "--key-template", *options.split(), stdin=content.encode())
    assert outcome.code == 0, outcome.stderr
    assert stored_values(store) == {"o:al:1": "tea", "o:bo:1": "jam"}


@pytest.mark.parametrize(
    "content",
    [
        b"item,user,id\nx,bo,\nx,bo\nitem,user,id\ntea,al,1\n",
        b'{"user":"bo","item":"x"}{"user":"bo","id":null,"item":"x"}'
        b'{"user":"bo","id":"","item":"x"}{"user":"al","id":1,"item":"tea"}',
    ],
)
def test_a_missing_field_rejects_only_its_record(content, kvctl, store):
    outcome = kvctl("load", "--key-template", *BY_NAME.split(), stdin=content)
    assert (outcome.code, stored_values(store)) == (1, {"o:al:1": "tea"})


def test_neither_names_nor_values_are_evaluated(kvctl, store):
    content = b"a.__class__!r:>9,value\n{0},v\n"
    kvctl("load", "--key-template", "%s{{{a.__class__!r:>9}}}", stdin=content)
    assert stored_values(store) == {"%s{{0}}": "v"}


def test_a_csv_dump_is_decoded_before_its_keys_get_a_prefix(kvctl, store):
    content = b'key,value,enc\n\'=a,dg==,base64\nb,"{""key"":""b"",""value"":""w""}",record\n'
    kvctl("load", "--key-template", "old:{key}", stdin=content)
    assert stored_values(store) == {"old:=a": "v", "old:b": "w"}


@pytest.mark.parametrize(
    "options", ["id", "{id", "{id}}", "{}", "{{id}}", "{id}{name}", "{id} --key id"]
)
def test_an_invalid_template_loads_nothing(options, kvctl, store):
    outcome = kvctl("load", "--key-template", *options.split(), stdin=ORDERS)
    assert (outcome.code, stored_values(store)) == (2, {})


@pytest.mark.parametrize(
    ("options", "is_suggested"),
    [("id", True), ("id --key user", True), ("user,id", True), ("user", False)],
)
def test_a_template_is_suggested_for_a_compound_key(options, is_suggested, kvctl, store):
    outcome = kvctl("load", "--key", *options.split(), stdin=ORDERS)
    assert ("--key-template" in outcome.stderr) is is_suggested


@pytest.mark.parametrize("value", [b"true", b"[1]", b"null", b"{}"])
def test_a_field_of_the_wrong_type_is_named(value, kvctl, store):
    outcome = kvctl("load", "-q", "--key-template={a}:{b}", stdin=b'[{"a":1,"b":%s}]' % value)
    assert (outcome.code, "'b'" in outcome.stderr) == (1, True)


@pytest.mark.parametrize("template", ["x:{user}", "{1}:{2}"])
def test_a_file_without_a_header_gets_the_option_that_it_needs(template, kvctl, store):
    outcome = kvctl("load", "--key-template", template, stdin=b"al,1,tea\nbo,1,jam\n")
    assert (outcome.code, "--no-header" in outcome.stderr) == (2, True)
    assert "'key'" not in outcome.stderr


DUMP = b"""\
{"key":"photo","value":"/wA=","enc":"base64"}
{"key":"token","expiring_value":"x","enc":"utf-8","expires_ms":4102444800000}
{"key":"hits","type":"counter","total":42}
{"key":"tags","type":"set","elements":["a","b"],"enc":"utf-8"}
"""


@pytest.mark.parametrize("dump_format", ["jsonl", "csv"])
@pytest.mark.usefixtures("simulated")
def test_a_dump_is_copied_exactly_under_new_keys(dump_format, kvctl):
    kvctl("load", stdin=DUMP)
    originals = kvctl("dump", "--sort").lines
    dump = kvctl("dump", "--format", dump_format).stdout
    outcome = kvctl("load", "--format", "dump", "--key-template", "copy:{key}", stdin=dump)
    assert outcome.code == 0 and "warning" not in outcome.stderr
    expected = [{**record, "key": f"copy:{record['key']}"} for record in originals]
    assert len(expected) == 4 and kvctl("dump", "copy:", "--sort").lines == expected


@pytest.mark.parametrize(
    ("line", "options"),
    [
        *((line, []) for line in DUMP.splitlines()),
        (b'{"key":"cart","siblings":[{"value":"a","enc":"utf-8"},{"deleted":true}]}', []),
        (DUMP.splitlines()[2], ["--value", "total"]),
    ],
)
def test_a_json_dump_needs_a_format(line, options, kvctl, store):
    command = ("load", "--key-template", "copy:{key}", *options)
    outcome = kvctl(*command, stdin=line)
    assert (outcome.code, stored_values(store)) == (1, {})
    assert "`--format dump`" in outcome.stderr and "`--format json`" in outcome.stderr
    assert kvctl(*command, "--format", "json", stdin=line).code == 0
    assert list(stored_values(store).values()) == ["42" if options else line.decode()]


@pytest.mark.parametrize(
    ("content", "options"),
    [
        (b'{"key":1,"value":2}', []),
        (b'{"key":1,"siblings":["al"],"type":"order","total":5}', []),
        (b'{"key":1,"value":"2","enc":"utf-8"}', ["--value", "value"]),
    ],
)
def test_other_objects_with_a_key_field_need_no_format(content, options, kvctl, store):
    outcome = kvctl("load", "-q", "--key-template", "copy:{key}", *options, stdin=content)
    assert (outcome.code, outcome.stderr, list(store.objects)) == (0, "", ["copy:1"])


@pytest.mark.parametrize("options", ["--value value", "--key-template {enc}"])
def test_a_dump_has_no_other_fields_to_choose(options, kvctl, store):
    outcome = kvctl("load", "--format", "dump", *options.split(), stdin=DUMP)
    assert (outcome.code, stored_values(store)) == (2, {})


def test_repeated_keys_do_not_suggest_the_option_that_was_used(kvctl, store):
    outcome = kvctl("load", "--key-template", "o:{id}", stdin=ORDERS)
    assert "hint:" in outcome.stderr and "--key-template" not in outcome.stderr


@pytest.mark.parametrize("content", [ORDERS, b'{"user":"al"}'])
def test_the_hint_for_an_unknown_field_has_braces(content, kvctl, store):
    outcome = kvctl("load", "--key-template", "o:{name}", stdin=content)
    assert "--key-template '{user}'" in outcome.stderr
