"""Tests for the defaults and limits of TOML files."""

import pytest

from kvctl_node.config import QuorumConfig
from kvctl_node.config.dc_defaults import overlap_warnings
from kvctl_node.config.loader import parse_config
from kvctl_node.config.parsing import read_toml
from kvctl_node.errors import ConfigError


def dc_file(quorum, dcs="aaabbb"):
    nodes = [f'[[nodes]]\nname = "n{number}"\ndc = "{dc}"' for number, dc in enumerate(dcs, 1)]
    return "\n".join([f"quorum = {{{quorum}}}", *nodes]).encode()


@pytest.mark.parametrize(
    ("quorum", "r", "w", "warning"),
    [
        ("", 4, 4, ""),
        ("w = 3", 4, 3, ""),
        ("r = 2, w = 2", 2, 2, "do not overlap"),
        ("n = 6", 2, 2, "do not overlap"),
    ],
)
def test_an_explicit_quorum_is_honored_or_reported(quorum, r, w, warning):
    config = parse_config(dc_file(quorum), toml=True, source="f")
    assert config.quorum == QuorumConfig(6, r, w)
    warnings = overlap_warnings(config)
    assert [warning in text for text in warnings] == [True] * bool(warning)


def test_a_replication_factor_that_contradicts_the_data_centers_is_rejected():
    with pytest.raises(ConfigError, match="N=3 does not match"):
        parse_config(dc_file("n = 3, r = 2, w = 2"), toml=True, source="f")


def test_only_an_omitted_clock_limit_follows_n():
    text = dc_file("", "aaabbbccc")
    assert parse_config(text, toml=True, source="f").limits.clock_entries == 22
    with pytest.raises(ConfigError, match="clock_entries"):
        parse_config(text + b"\n[limits]\nclock_entries = 20", toml=True, source="f")


@pytest.mark.parametrize("part", ["a.", '"#" . ', "'\"'."])
@pytest.mark.parametrize("line", ["{}b = 1", "[{}b]", 'x = """a""""\n{}b = 1'])
def test_a_long_dotted_key_is_rejected_before_it_is_parsed(line, part):
    with pytest.raises(ConfigError, match="dotted key"):
        parse_config(line.format(part * 100).encode(), toml=True, source="f")


@pytest.mark.parametrize("value", ['"\\"{}"', "'{}'", '"""\n"\n{}"""', "'''\n{}'''", "1 # {}"])
def test_dots_outside_keys_are_not_limited(value):
    text = f"x = {value.format('a.' * 100)}\ny = {[0.5] * 100}"
    assert read_toml(text.encode(), dict).keys() == {"x", "y"}


@pytest.mark.parametrize(
    ("text", "toml"), [(b"level = ]", True), (b"level = a\nb", False), (b'{"level": \n\x0b', False)]
)
def test_syntax_error_without_a_bare_word_gets_no_advice_on_quotes(text, toml):
    with pytest.raises(ConfigError, match="not a valid configuration") as caught:
        parse_config(text, toml=toml, source="f")
    assert "instead of" not in caught.value.message
