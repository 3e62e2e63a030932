"""Tests that `kvctl run --check` reports each mistake once, on its line, and nothing else."""

import random
from pathlib import Path

import pytest

from kvctl.demos.library import scenario_names, scenario_text
from kvctl.demos.mistakes import MISTAKES_MAX
from kvctl.demos.scenario import ScenarioError, load_scenario
from tests.cli.cli_run import Command
from tests.support.demos import LAB_DEMOS

LECTURE = '''\
title = "A lecture"
summary = "[[step]] run = in a string is not a step"
keys = ["cart"]
conclusion = "It was $first."

[cluster]
nodes = 3

[[step]]
say = """
[[step]]
Where is $cart?"""
run = "kvctl where $cart"
check_json = true
let = { first = "primaries[0]" }

[[step]]
run = "kvctl bench --time 1h"
background = "load"

[[step]]  # run = "a comment"
timeout = "5s"
run = "kvctl get $cart --via $first -o json"
check = [
  { claim = "it {exists}", value = "found", equals = true },
  { claim = "it is single", value = "count(siblings)", at_most = 1 },
]

[[step]]
run = "kvctl put $cart milk -w 2"

[[step.check]]
claim = "it is quiet"
value = "stderr"
lacks = "error"

[[step.check]]
claim = "it works"
value = "exit"
equals = 0

[[step]]
stop = "load"

[[finally]]
run = "kvctl start $first"
'''
SLIPS = [
    ("summary =", "sumary =", "unknown field `sumary`"),
    ("It was $first", "It was $last", "undefined variable $last"),
    ("nodes = 3", "nodes = 'three'", "in `cluster.nodes`"),
    ("Where is $cart", "Where is $basket", "undefined variable $basket"),
    ("kvctl where $cart", "kvctl wehre $cart", "unknown command"),
    ("let = {", "lett = {", "unknown field `lett`"),
    ("--time 1h", "--time soon", "'soon'"),
    ("background =", "backgrond =", "unknown field `backgrond`"),
    ('timeout = "5s"', "timeout = 5", "in `timeout`"),
    ("--via $first", "--vai $first", "unknown option --vai"),
    ("equals = true", "is = true", "unknown field `is`"),
    ("count(siblings)", "count(siblings", "invalid selector"),
    ("milk -w 2", "milk eggs -w 2", "unexpected argument 'eggs'"),
    ('lacks = "error"', 'at_least = "error"', "in `check[0].at_least`"),
    ("equals = 0", "equal = 0", "unknown field `equal`"),
    ("kvctl start $first", "kvctl start $first | cat", "do not run in a shell"),
]
"""Each edit makes one mistake on a line of its own, with a part of its message."""


@pytest.fixture
def check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))

    def check(text: str, *options: str):
        (tmp_path / "s.toml").write_text(text)
        result = Command(monkeypatch)("run", str(tmp_path / "s.toml"), *options)
        assert not (tmp_path / "home").exists()
        return result

    return check


def mistakes_in(check, text: str, *options: str) -> list[dict]:
    result = check(text, "--check", "-o", "json", *options)
    assert result.code == bool(result.document["mistakes"])
    return result.document["mistakes"]


@pytest.mark.slow
def test_any_combination_of_mistakes_is_reported_exactly(check) -> None:
    rng = random.Random(0)
    mixes = [rng.sample(SLIPS, rng.randint(2, 8)) for _ in range(30)]
    for slips in ([], SLIPS, *([slip] for slip in SLIPS), *mixes):
        text, expected = LECTURE, {}
        for right, wrong, message in slips:
            expected[LECTURE[: LECTURE.index(right)].count("\n") + 1] = message
            text = text.replace(right, wrong, 1)
        found = mistakes_in(check, text)
        assert [mistake["line"] for mistake in found] == sorted(expected), found
        assert all(expected[mistake["line"]] in mistake["message"] for mistake in found), found


def with_step(fields: str) -> str:
    first = "run = 'kvctl where k -o json'\nlet = { x = 'key' }"
    return f"title = 't'\nkeys = ['k']\n[[step]]\n{first}\n[[step]]\n{fields}\n"


@pytest.mark.parametrize(
    "fields",
    [
        "run = 'kvctl get --frob'\nexit = 2",
        "run = 'kvctl frob'\nexit = 2",
        "run = 'kvctl get k -r $x'",
        "run = 'kvctl put k v --ttl=$x'",
        "run = 'kvctl incr k $x'",
        "run = 'kvctl put $x k v'",
        "run = 'kvctl status --$x'",
        "run = 'kvctl node $x'",
        "run = 'kvctl put --help'",
        "run = 'kvctl put k'\nexit = 2",
        "run = 'kvctl put k -'",
        "run = 'kvctl wait $x'",
        "run = 'kvctl link $x --drop'",
        "run = 'kvctl link n1>n2 $x'",
        "run = 'kvctl link @a>@a n9<>* --drop'",
        "run = 'kvctl partition n1,n2,n3,n4,n5'",
        "run = 'kvctl autoscale on --min 20 --high 45'",
        "run = 'kvctl wait seen n9=down'",
        "run = 'kvctl config set r=$x'",
        "run = 'kvctl config set r=7 partitions=1024 n9.capacity=1.0 replicas.a=3'",
        "run = 'kvctl config set timing.suspect_after_ms=10'",
        "run = 'kvctl config get n9.capacity replicas.a'",
        "run = 'kvctl config set quorum=2'\nengine = 'cassandra'",
        "run = 'kvctl nodetool n1 -- status'\nengine = 'cassandra'",
        "run = 'kvctl restore made-by-an-earlier-step'",
        "run = 'kvctl get k -o $x'\nlet = { y = 'found' }",
        "run = 'kvctl get k'\nlet = { y = '$x' }",
        "run = 'kvctl get k'\nextract = { n = '(.)' }\nlet = { y = 'n', z = 'stdout' }",
    ],
)
def test_a_step_that_may_pass_is_accepted(check, fields: str) -> None:
    assert mistakes_in(check, with_step(fields)) == []


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ("sya = 'Hello.'", "did you mean `say`?"),
        ("run = 'kvctl ls'\ntimout = 'soon'", "did you mean `timeout`?"),
        ("say = '$y'", "use one of: k, scenario_dir, x"),
        ("run = 'kvctl set add $x'", "missing argument"),
        ("run = 'kvctl get $x -r many'", "positive integer"),
        ("run = 'kvctl get k -r $k'", "positive integer"),
        ("run = 'kvctl get k -r $$x'", "positive integer"),
        ("run = 'kvctl get k --frob'\nexit = 1", "unknown option"),
        ("run = 'kvctl get k \N{EN DASH}quiet'", "dash"),
        ("run = 'kvctl put cart'", "missing argument VALUE"),
        ("run = 'kvctl put $x'", "missing argument VALUE"),
        ("run = 'kvctl put k v --blind --if-absent --via=$x'", "cannot be used together"),
        ("run = 'kvctl put k v -w 1 --level each'", "--level cannot be combined"),
        ("run = 'kvctl wait converge'", "unknown condition 'converge'"),
        ("run = 'kvctl link n1-n2 --delay 100ms'", "invalid link 'n1-n2'"),
        ("run = 'kvctl link $x>n2'", "no effect"),
        ("run = 'kvctl link n1>n2 --reset'", "only to client links"),
        ("run = 'kvctl partition n1 n1,n2'", "more than one group"),
        ("run = 'kvctl kill'", "no nodes specified"),
        ("run = 'kvctl kill N1'", "invalid node name"),
        ("run = 'kvctl node rm $x --force'", "--force requires --lost"),
        ("run = 'kvctl bench --workload incr --verify'", "--verify cannot be used"),
        ("run = 'kvctl autoscale on --min 5 --max 4'", "at least autoscale.min"),
        ("run = 'kvctl link n1>n2 --first 1'\nengine = 'cassandra'", "does not support"),
        ("run = 'kvctl config set quorum=2'", "unknown setting 'quorum'"),
        ("run = 'kvctl config set mode=loose'", "'loose'"),
        ("run = 'kvctl config set tracing.one_in=-1'", "tracing.one_in"),
        ("run = 'kvctl check --nodes 3'", "cannot be used with -c"),
        ("run = 'kvctl status -o mermaid'", "does not support -o mermaid"),
        ("run = 'kvctl nodetool n1 -- status'", "does not support"),
        ("run = 'kvctl incr k'\nengine = 'cassandra'", "Cassandra"),
        ("run = 'kvctl node'", "needs a subcommand"),
        ("run = 'kvctl down'\nexit = 2", "not allowed"),
        ("run = 'kvctl d$x'\nexit = 2", "expected a command name"),
        ("run = 'kvctl where k'\nlet = { y = 'primaries[0]' }", "set `check_json = true`"),
        ("run = 'kvctl ls'\ncheck = [{ claim = 'c', value = '[0]', equals = 1 }]", "pass -o json"),
        ("run = 'kvctl exec -- kvctl get k -o json'\nlet = { y = 'found' }", "with `extract`"),
        ("run = 'kvctl get k'\ncheck = [{ value = 'exit', equals = 1 }]", "required field `claim`"),
        ("run = 'kvctl get k'\ncheck = ['exit']", "in `check[0]`"),
        ("run = 'kvctl load'\ninput = { count = 'x', line = '' }", "in `input.count`"),
    ],
)
def test_a_step_that_cannot_pass_is_one_mistake(check, fields: str, words: str) -> None:
    [mistake] = mistakes_in(check, with_step(fields))
    assert (mistake["step"], words in f"{mistake['message']} {mistake['hint']}") == ("step 2", True)


def test_steps_in_an_inline_array_have_their_lines(check) -> None:
    text = "title = 't'\nstep = [\n{ say = '$a $b', let = {} },\n{ say = 'x' },\n{ say = '$a' },\n]"
    found = [(mistake["step"], mistake["line"]) for mistake in mistakes_in(check, text)]
    assert found == [("step 1", 3), ("step 1", 3), ("step 3", 5)]


def test_a_run_stops_at_the_same_mistakes(check) -> None:
    text = with_step("run = 'kvctl put'\nsay = '$y'")
    checked, run = check(text, "--check"), check(text)
    assert (checked.code, checked.stderr.count("error: ")) == (1, 2)
    assert (run.code, "(line 7)" in run.stderr, "1 more" in run.stderr) == (2, True, True)


@pytest.mark.parametrize(
    ("text", "options", "line", "words"),
    [
        (with_step("say = 'x'"), "--from 3", None, "there is no step 3"),
        (with_step("run = 'kvctl link n1>n2 --loss 5%'"), "--lab", 7, "the lab does not support"),
        (with_step("run = 'kvctl exec -- true'"), "--lab", 7, "the lab does not support"),
        (with_step("run = 'kvctl link n1>n2 --delay 1s'"), "--lab", 7, "the lab does not support"),
        (with_step("say = 'x'\n[cluster]\ndc = { eu = 3, us = 3 }"), "--lab", 8, "single-letter"),
        (with_step("run = 'kvctl ls'\nengine = 'cassandra'"), "--dashboard", None, "one engine"),
        ("own_cluster_only = true\n" + with_step("say = 'x'"), "-c shop", 1, "existing cluster"),
    ],
)
def test_what_an_option_cannot_run_is_a_mistake(
    check, text: str, options: str, line: int | None, words: str
) -> None:
    assert mistakes_in(check, text) == []
    [mistake] = mistakes_in(check, text, *options.split())
    assert (mistake["line"], words in mistake["message"]) == (line, True)


def test_options_that_can_run_a_file_add_no_mistake(check) -> None:
    assert mistakes_in(check, with_step("say = 'x'"), "--lab", "--from", "2") == []
    for text in ("title =", with_step("run = 'kvctl put k'"), with_step("run = 'kvctl \"'")):
        assert mistakes_in(check, text, "--lab", "--from", "2") == mistakes_in(check, text)


def test_options_that_contradict_each_other_are_a_usage_error(check) -> None:
    assert check(with_step("say = 'x'"), "--check", "--lab", "--step").code == 2


def test_the_values_of_a_cleanup_step_matter_only_if_it_runs(tmp_path: Path) -> None:
    file = tmp_path / "s.toml"
    file.write_text(with_step("say = 'x'") + "[[finally]]\nrun = 'kvctl get k -r many'")
    assert len(load_scenario(file).finally_) == 1
    with pytest.raises(ScenarioError, match="positive integer"):
        load_scenario(file, runs_cleanup=True)


@pytest.mark.slow
def test_the_number_of_mistakes_is_limited(check) -> None:
    fields = "".join(f"field{number} = 1\n" for number in range(20_000))
    assert f"at least {MISTAKES_MAX}" in check(with_step(fields), "--check").stderr


@pytest.mark.slow
def test_every_demo_passes(check) -> None:
    for name in scenario_names():
        assert mistakes_in(check, scenario_text(name)) == [], name
        fits_lab = mistakes_in(check, scenario_text(name), "--lab") == []
        assert fits_lab == (name in LAB_DEMOS), name
