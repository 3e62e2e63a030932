"""Tests that a command that is almost right names the cause and the command that works."""

import pytest

from kvctl.extensions.lab.steps.args import StepError, parse_args

pytestmark = pytest.mark.usefixtures("shop", "store")


@pytest.fixture(autouse=True)
def no_nodes_to_notify(monkeypatch):
    monkeypatch.setattr("kvctl.cli.commands.watch.notify_nodes", lambda *_: set())


@pytest.mark.parametrize(
    ("line", "code", "working"),
    [
        ("scan tmp/*", 2, "scan tmp/"),
        ("dump tmp/*", 2, "dump tmp/"),
        ("conflicts tmp/*", 2, "conflicts tmp/"),
        ("watch tmp/* --for 1ms", 2, "watch tmp/ --for 1ms"),
        ("del --prefix tmp/*", 2, "del --prefix tmp/"),
        ("del --prefix tmp/* --dry-run", 2, "del --prefix tmp/ --dry-run"),
        ("del --prefix tmp/*.log", 2, "scan tmp/ --keys-only"),
        ("del tmp/ --prefix", 2, "del --prefix tmp/"),
        ("del --dry-run tmp/ --prefix", 2, "del --prefix tmp/ --dry-run"),
        ("del tmp/ --prefix --dry-run", 2, "del --prefix tmp/ --dry-run"),
        ("-c shop del tmp/ --prefix", 2, "-c shop del --prefix tmp/"),
        ("del -c shop tmp/ --prefix", 2, "del --prefix tmp/ -c shop"),
        ("scan --prefix=tmp/", 2, "scan tmp/"),
        ("watch --prefix tmp/", 2, "watch tmp/"),
        ("backup -", 2, "dump"),
    ],
)
def test_the_hint_names_the_working_command(kvctl, home, monkeypatch, line, code, working):
    monkeypatch.chdir(home)
    result = kvctl(*line.split())
    assert result.code == code and f"`kvctl {working}`" in result.stderr


def test_a_literal_asterisk_that_matches_gets_no_warning(kvctl):
    kvctl("put", "tmp/*", "v")
    assert kvctl("scan", "tmp/*") == (0, b"tmp/*\tv\n", "")


@pytest.mark.parametrize(
    ("line", "code", "flag"),
    [
        ("put k v —via n1", 2, "--via"),
        ("put k v \u2013w2", 2, "-w"),
        ("scan --keys\u2011only", 2, "--keys-only"),
        ("—version", 2, "--version"),
        ("node —help", 2, "--help"),
        ("put k —blind", 2, "--blind"),
    ],
)
def test_a_substituted_dash_is_named(kvctl, line, code, flag):
    result = kvctl(*line.split())
    assert result.code == code and f"retype it as {flag};" in result.stderr


def test_a_substituted_dash_is_named_in_a_lab_step():
    usage = "put KEY VALUE [--via NODE]"
    assert parse_args(usage, ["k", "—via"]).positional == ["k", "—via"]
    for words in ("k v —via n1", "—via n1 k v"):
        with pytest.raises(StepError, match="typographic dash"):
            parse_args(usage, words.split())


def test_a_watch_times_out_only_if_it_misses_its_limit(kvctl):
    assert kvctl("watch", "--for", "1ms").code == 0
    assert kvctl("watch", "--for", "1ms", "--limit", "1").code == 124


def test_an_ignored_option_is_rejected_even_with_its_default_value(kvctl, home):
    assert "cannot change" in kvctl("check", "--replay", str(home), "--clients=8").stderr


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("pasted.toml", '```toml\n[[nodes]]\nname = "n1"\n```\n'),
        ("half.toml", '[[nodes]]\nname = "n1"\n  ```'),
        ("pasted.json", '```json\n{"nodes": [{"name": "n1"}]}\n```\n'),
    ],
)
def test_a_markdown_fence_is_named(kvctl, tmp_path, name, content):
    (tmp_path / name).write_text(content)
    result = kvctl("config", "check", str(tmp_path / name))
    assert result.code == 1 and "Markdown code fence" in result.stderr


def test_a_percentage_after_drop_points_to_loss(kvctl):
    result = kvctl("link", "n1>n2", "--drop", "50%")
    assert result.code == 2 and "--loss 50%" in result.stderr
