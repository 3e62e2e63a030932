"""Tests for parsing scenario files and reporting errors in them."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.demos.cluster_fixture import fast_timing
from kvctl.demos.library import load_bundled_scenario, scenario_names, scenario_text
from kvctl.demos.scenario import (
    SCENARIO_BYTES_MAX,
    STEPS_MAX,
    Scenario,
    ScenarioError,
    load_scenario,
    parse_scenario,
)
from kvctl.demos.variables import Variables, variable_names
from kvctl.errors import exit_code_of
from kvctl.extensions.lab.demos.backend import create_lab_run
from kvctl_node.config import TimingConfig
from kvctl_node.config.loader import load_config
from kvctl_node.errors import ConfigError, InvalidRequestError

GOOD = """
title = "A title"
keys = ["cart"]

[cluster]
nodes = 4
mode = "strict"

[cluster.timing]
gossip_interval_ms = 500

[[step]]
say = "Who owns $cart?"
run = "kvctl where $cart -o json"
let = { a = "primaries[0]" }

[[step]]
run = "kvctl put $cart 'two words' --via $a"
within = "10s"
check_json = true

[[step.check]]
claim = "$a took part"
value = "acked"
contains = "$a"

[[finally]]
run = "kvctl start $a"
"""


def parse_error(text: str) -> ScenarioError:
    with pytest.raises(ScenarioError) as caught:
        parse_scenario(text, source="mine.toml")
    error = caught.value
    assert error.message.startswith("mine.toml")
    assert not error.message.endswith(".")
    assert exit_code_of(error) == 2
    return error


def with_step(step: str) -> str:
    return f'title = "t"\nkeys = ["cart"]\n[[step]]\nsay = "first"\n\n[[step]]\n{step}\n'


def test_a_scenario_is_read_with_its_cluster_steps_and_variables() -> None:
    scenario = parse_scenario(GOOD, source="mine.toml", name="mine")
    assert scenario.name == "mine"
    config = scenario.cluster.to_config()
    assert [spec.name for spec in config.nodes] == ["n1", "n2", "n3", "n4"]
    assert config.quorum.mode == "strict"
    assert config.timing.gossip_interval_ms == 500
    assert scenario.steps[1].arguments == ["put", "$cart", "two words", "--via", "$a"]
    assert scenario.steps[1].within_s == 10.0
    assert scenario.finally_[0].arguments == ["start", "$a"]


@pytest.mark.parametrize(
    ("step", "words"),
    [
        ("run = 7", "(line 7): expected `str`, got `int` in `run`"),
        ("rnu = 'kvctl ls'", "(line 7): unknown field `rnu`"),
        ("", "step 2 (line 6): a step must have `say`, `run`"),
        ("run = 'ls'", "(line 7): 'ls' is not a kvctl command"),
        ("run = 'kvctl'", "(line 7): 'kvctl' is not a kvctl command"),
        ('run = "kvctl get \'a"', "unclosed quote"),
        ("run = 'kvctl down'", "`kvctl down` is not allowed in a scenario"),
        ("run = 'kvctl -c other get a'", "expected a command name after `kvctl`, got '-c'"),
        ("run = 'kvctl get a -c other'", "all steps run on the same cluster"),
        ("run = 'kvctl exec -c other -- true'", "all steps run on the same cluster"),
        ("run = 'kvctl exec sh -c true'", "put -- before the program"),
        ("run = 'kvctl scan | grep -c a'", "exec -- sh -c"),
        ("run = 'kvctl get a'\ntimeout = '0s'", "timeout must be greater than zero"),
        ("run = 'kvctl get $nobody'", "undefined variable $nobody"),
        ("run = 'kvctl gte k'", "unknown command 'gte' did you mean `get`?"),
        ("run = 'kvctl get a'\nwithin = 'soon'", "within must be a duration, not 'soon'"),
        ("run = 'kvctl get $'", "expected a variable name after $"),
        ("say = 'x'\nexit = 0", "must also have `run`"),
        ("run = 'kvctl get a'\nlet = { A = 'key' }", "invalid variable name 'A'"),
        (
            "run = 'kvctl get a'\nlet = { a = 'b c' }",
            "invalid selector 'b c': syntax error at ' c'",
        ),
        ("run = 'kvctl logs'\ncheck_json = true", "`check_json` does not apply"),
        ("run = 'kvctl get a -o json'\ncheck_json = true", "`check_json` does not apply"),
        ("run = 'kvctl get a'\nsave_context = 'seen'", "`save_context` needs"),
        ("run = 'kvctl get a -o json'\nsave_context = 'A'", "invalid variable name"),
        ("say = 'x'\ndashboard = 'vnode'", "unknown dashboard view 'vnode'"),
        ("say = 'x'\ndashboard = 'vnodes n1 n2'", "`dashboard` names 2 nodes"),
        ("run = 'kvctl get a'\nshow = ['[']", "invalid selector '['"),
        ("run = 'kvctl get a'\ncheck = [{ claim = 'c', value = 'v' }]", "exactly one comparison"),
        (
            "run = 'kvctl load -'\ninput = { count = 0, line = 'x' }",
            "`input.count` must be between 1",
        ),
        ("run = 'kvctl load -'\ninput = { count = 1, line = '$x' }", "undefined variable $x"),
        (
            "run = 'kvctl get a'\n[[step.check]]\nclaim = 'c'\nvalue = 'v'\nat_least = 'many'",
            "(line 11): expected `int | float`, got `str` in `check[0].at_least`",
        ),
    ],
)
def test_step_error_includes_the_step_number_and_line(step: str, words: str) -> None:
    error = parse_error(with_step(step))
    assert "step 2 (line " in error.message
    assert words in f"{error.message} {error.hint}"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("title = 't'\nstep = [}", "(at line 2, column 9)"),
        ("title = 't'", "missing required field `step`"),
        ("title = 't'\nstep = []", "has no steps"),
        ("title = 't'\ntitel = 'u'\n[[step]]\nsay = 'x'", "unknown field `titel`"),
        ("title = 't'\n[cluster]\nnodes = 'five'\n[[step]]\nsay = 'x'", "`cluster.nodes`"),
        (
            "title = 't'\n[cluster]\nnodes = 2\n[[step]]\nsay = 'x'",
            "N=3 exceeds the number of nodes",
        ),
        ("title = 't'\n[cluster.zone]\nn9 = 'a'\n[[step]]\nsay = 'x'", "unknown node 'n9'"),
        ("title = 't'\nkeys = ['no-name']\n[[step]]\nsay = 'x'", "invalid key name 'no-name'"),
        ("title = 't'\nconclusion = '$x'\n[[step]]\nsay = 'x'", "undefined variable $x"),
        (
            "title = 't'\n[[step]]\nsay = 'x'\n[[finally]]\nrun = 'kvctl heal $x'",
            "finally 1 (line 5): undefined variable $x",
        ),
        ("title = 't'\n" + "[[step]]\nsay = 'x'\n" * (STEPS_MAX + 1), "the limit is 200"),
    ],
)
def test_errors_outside_steps_are_reported(text: str, words: str) -> None:
    assert words in parse_error(text).message


def test_variable_is_defined_only_after_its_let() -> None:
    later = "[[step]]\nrun = 'kvctl where a -o json'\nlet = { a = 'primaries[0]' }\n"
    early = "[[step]]\nrun = 'kvctl kill $a'\n"
    assert parse_scenario(f"title = 't'\n{later}{early}", source="s").steps
    assert "step 1 (line 3)" in parse_error(f"title = 't'\n{early}{later}").message


def test_unreadable_file_is_reported_with_its_path(tmp_path: Path) -> None:
    with pytest.raises(ScenarioError, match=r"cannot read .*nothing.toml: No such file"):
        load_scenario(tmp_path / "nothing.toml")
    (tmp_path / "bytes.toml").write_bytes(b"title = '\xff'")
    with pytest.raises(ScenarioError, match="invalid UTF-8"):
        load_scenario(tmp_path / "bytes.toml")
    (tmp_path / "large.toml").write_bytes(b"#" * (SCENARIO_BYTES_MAX + 1))
    with pytest.raises(ScenarioError, match="is larger than"):
        load_scenario(tmp_path / "large.toml")


def test_lines_of_input_count_from_one() -> None:
    text = with_step("run = 'kvctl load -'\ninput = { count = 2, line = '$cart-$n costs $$1' }")
    source = parse_scenario(text, source="s").steps[1].input
    assert source is not None
    assert source.render(Variables({"cart": "c"})) == b"c-1 costs $1\nc-2 costs $1\n"


def test_standalone_variable_keeps_its_type() -> None:
    variables = Variables({"a": ["n1", "n2"], "b": 3})
    assert variables.expand_value(["$a", "$b", "x$b"]) == [["n1", "n2"], 3, "x3"]
    assert variables.expand("$a $$b") == "n1,n2 $b"
    assert variable_names("$a and $$b and $c") == ["a", "c"]
    with pytest.raises(ConfigError):
        variable_names("costs $5")


def test_fast_timing_keeps_the_intervals_consistent() -> None:
    quick = fast_timing(TimingConfig())
    quick.validate()
    assert quick.suspect_after_ms * 4 == TimingConfig().suspect_after_ms
    assert quick.replica_timeout_ms == TimingConfig().replica_timeout_ms


@pytest.mark.parametrize("name", scenario_names())
def test_bundled_scenario_is_complete(name: str) -> None:
    scenario = load_bundled_scenario(name)
    assert scenario.name == name
    assert scenario.summary and scenario.question and scenario.conclusion
    assert len(scenario.summary) < 100
    assert any(step.check or step.exit is not None for step in scenario.steps)


@pytest.mark.parametrize("name", scenario_names())
def test_bundled_scenario_requires_its_faults_to_take_effect(name: str) -> None:
    scenario = load_bundled_scenario(name)
    commands = {step.arguments[0] for step in scenario.steps if step.run}
    if commands & {"partition", "isolate", "link"}:
        required = [check.value for step in scenario.steps for check in step.require]
        assert {"sum(faults[*].hits)", "hits"} & {*required}


def test_unknown_engine_is_rejected_when_the_file_is_loaded(tmp_path: Path) -> None:
    path = tmp_path / "mine.toml"
    path.write_text('title = "t"\n[[step]]\nrun = "kvctl status"\nengine = "riak"\n')
    with pytest.raises(ScenarioError, match="unknown engine 'riak'"):
        load_scenario(path)


def test_unknown_demo_suggests_the_closest_name() -> None:
    with pytest.raises(InvalidRequestError) as caught:
        scenario_text("partitoin")
    assert "did you mean `partition`?" in caught.value.hint


def test_unknown_option_is_rejected_when_the_file_is_loaded(tmp_path: Path) -> None:
    path = tmp_path / "mine.toml"
    path.write_text('title = "t"\n[[step]]\nrun = "kvctl node add --plam"\n')
    with pytest.raises(ScenarioError) as caught:
        load_scenario(path)
    assert caught.value.message.startswith(f"{path}, step 1 (line 3): ")
    assert "--plam" in caught.value.message
    assert "did you mean" in caught.value.hint and "--plan" in caught.value.hint


@pytest.mark.slow
def test_bundled_scenarios_use_only_existing_options(tmp_path: Path) -> None:
    for name in scenario_names():
        path = tmp_path / f"{name}.toml"
        path.write_text(scenario_text(name), encoding="utf-8")
        assert load_scenario(path).name == name


SAMPLES = Path(__file__).parents[3] / "sample_configs"


def load_with_cluster(folder: Path, fields: str) -> Scenario:
    (folder / "mine.toml").write_text(f"title='t'\n[cluster]\n{fields}\n[[step]]\nsay='x'")
    return load_scenario(folder / "mine.toml")


@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*.toml")), ids=lambda path: path.stem)
def test_the_cluster_can_come_from_a_file_beside_the_scenario(sample: Path, tmp_path: Path) -> None:
    (tmp_path / "cluster.toml").write_bytes(sample.read_bytes())
    cluster = load_with_cluster(tmp_path, "config='cluster.toml'").cluster
    expected = load_config(sample)
    assert cluster.to_config() == replace(expected, name="")
    assert (cluster.nodes, cluster.mode) == (len(expected.nodes), expected.quorum.mode)


@pytest.mark.parametrize(
    ("fields", "culprit"),
    [
        ("config='missing.toml'", "missing.toml"),
        ('config="a\\u0000"', "cluster.config"),
        (f"config='{SAMPLES}/strict.toml'\nmode='sloppy'", "cluster.mode"),
    ],
    ids=["missing", "null", "combined"],
)
def test_an_unusable_configuration_file_is_rejected(
    fields: str, culprit: str, tmp_path: Path
) -> None:
    with pytest.raises(ScenarioError, match=culprit):
        load_with_cluster(tmp_path, fields)


def test_the_lab_uses_a_configuration_file_only_if_it_can_simulate_it(tmp_path: Path) -> None:
    strict = load_with_cluster(tmp_path, f"config='{SAMPLES}/strict.toml'")
    assert create_lab_run(strict).cluster.config.quorum.mode == "strict"
    with pytest.raises(ConfigError, match="zones"):
        create_lab_run(load_with_cluster(tmp_path, f"config='{SAMPLES}/five-zones.toml'"))
