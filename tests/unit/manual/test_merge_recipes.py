"""Tests that the documented ways to merge siblings cope with a tombstone among them."""

import json
import re
import shutil

import pytest

import kvctl
from kvctl.cli.merge_command import MergeFailedError, run_merge_command
from tests.cli.cli_run import Command
from tests.unit.manual.generated import ROOT


@pytest.mark.slow
@kvctl.simulate(runs=1, faults=[])
def test_the_python_recipe_works_on_a_deleted_key(sim) -> None:
    page = (ROOT / "kvctl/manual/guides/python.md").read_text(encoding="utf-8")
    [code] = re.findall(r"(?s)## Resolving siblings.*?```python\n(.*?)```", page)
    client = sim.client()
    client.put("cart", "old")
    client.delete("cart")
    sim.run(lambda: exec(code, {}))
    assert client.get("cart").value == b"eggs,milk"


@pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")
def test_the_example_of_resolve_skips_a_tombstone(monkeypatch) -> None:
    [merge] = re.findall(r"--merge '(.*)'", Command(monkeypatch)("resolve", "--help").text)
    versions = [{"value": value, "deleted": value is None} for value in ("[1]", None, "[2]")]
    assert json.loads(run_merge_command("cart", versions, merge)) == [1, 2]


@pytest.mark.parametrize(
    "page", [f"kvctl/manual/reference/{guide}-reference.md" for guide in ("upgrade", "scripts")]
)
@pytest.mark.parametrize(("word", "count"), [("milk", 1), ("absent", 0)])
def test_a_stage_that_may_fail_does_not_skip_the_later_ones(page, word, count) -> None:
    text = (ROOT / page).read_text(encoding="utf-8").replace("\\|", "|")
    [advice] = set(re.findall(r"`([^`\n]+\|\| true[^`\n]*)`", text))
    merge = f"cat | {advice.replace('STAGE', f'grep {word}')} | wc -l"
    assert int(run_merge_command("cart", [{"value": "eggs"}, {"value": "milk"}], merge)) == count


def test_an_assigned_command_substitution_can_fail_a_merge() -> None:
    text = (ROOT / "kvctl/manual/reference/scripts-reference.md").read_text(encoding="utf-8")
    in_argument, assigned = re.findall(r"`([^`\n]*\$\(COMMAND\)[^`\n]*)`", text)
    assert run_merge_command("cart", [], in_argument.replace("COMMAND", "false")) == b"[]"
    assert run_merge_command("cart", [], assigned.replace("COMMAND", "echo 1")) == b"[1]"
    with pytest.raises(MergeFailedError):
        run_merge_command("cart", [], assigned.replace("COMMAND", "false"))
