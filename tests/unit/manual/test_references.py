"""Tests that the `python` and `json` pages omit only what they describe somewhere else."""

import inspect
import re

import msgspec
import pytest

import kvctl
from kvctl.cli.commands.schema import SCHEMAS, find_structs
from kvctl.manual.catalog import section_text, topic_text
from tests.unit.manual.api_reference import SHARED_ATTRIBUTES
from tests.unit.manual.docstrings import parse


@pytest.mark.parametrize("name", SHARED_ATTRIBUTES)
def test_a_shared_attribute_is_listed_where_the_entry_says(name: str) -> None:
    topic, attributes = SHARED_ATTRIBUTES[name]
    text = section_text(topic)
    assert [item for item in attributes.split() if f"`{item}`" not in text] == []


@pytest.mark.parametrize("cls", [kvctl.Client, kvctl.Cluster])
def test_a_method_lists_all_its_arguments_and_errors(cls: type) -> None:
    methods = re.findall(
        rf"^### {cls.__name__}\.(\w+)$", topic_text("python-reference"), re.MULTILINE
    )
    assert methods
    for name in methods:
        method = getattr(cls, name)
        errors = dict(parse(inspect.getdoc(method)).errors)
        expected = {*inspect.signature(method).parameters, *errors}
        listed = re.findall(r"\w+", section_text(f"python {cls.__name__}.{name}"))
        assert expected.difference(listed) <= {"self", "InvalidRequestError"}, name


def test_every_json_field_is_listed_in_its_section_or_the_one_that_it_extends() -> None:
    sections = {struct: name for name, forms in reversed(SCHEMAS.items()) for struct in forms}
    for struct in find_structs(sections):
        name = sections.get(struct, struct.__name__)
        setting = f"settings [{name.removesuffix('Config')}]"
        text = section_text(f"json {name}") or section_text(setting)
        for base in re.findall(r"It has the fields of `(\w+)`", text):
            text += section_text(f"json {base}")
        for base in re.findall(r"It has the fields of `(\[\w+\])`", text):
            text += section_text(f"settings {base}")
        fields = [field.encode_name for field in msgspec.structs.fields(struct)]
        assert [field for field in fields if f"`{field}`" not in text] == [], name
