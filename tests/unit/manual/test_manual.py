"""Tests that the manual covers everything in the code and mentions nothing that does not exist."""

import re
from pathlib import Path

import pytest

import kvctl
from kvctl.cli.app import main
from kvctl.cli.registry import COMMANDS
from kvctl.manual.catalog import (
    GUIDE_GROUPS,
    definition_text,
    find_page,
    find_term,
    glossary,
    section_text,
    topic_text,
    topics,
)
from kvctl.manual.layout import fit_tables
from kvctl.manual.man import man_page
from kvctl_node.errors import InvalidRequestError
from tests.support.outdated import fail_as_outdated
from tests.unit.manual.generated import ROOT, SECTIONS, with_tables

PAGES = [ROOT / "README.md", *sorted((ROOT / "kvctl/manual").rglob("*.md"))]


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.stem)
def test_generated_sections_are_up_to_date(path: Path) -> None:
    page = path.read_text(encoding="utf-8")
    current = with_tables(path)
    if page != current:
        command = f"python -m tests.cluster.examples {path.stem}"
        fail_as_outdated(path.name, page, current, update_command=command)


@pytest.mark.parametrize("name", topics())
def test_no_backtick_span_crosses_a_line_break(name: str) -> None:
    """A backtick span must fit on one line, because man pages are converted line by line."""
    broken = [line for line in topic_text(name).splitlines() if line.count("`") % 2]
    assert [line for line in broken if not line.startswith("```")] == []


def test_every_page_is_listed_and_is_in_the_directory_for_its_kind() -> None:
    assert sorted(topics()) == sorted(path.stem for path in PAGES[1:]), "update catalog.py"
    guides = {name for names in GUIDE_GROUPS.values() for name in names}
    assert {path.stem for path in PAGES if path.parent.name == "guides"} == guides


def test_every_generated_section_is_used_by_a_page() -> None:
    all_text = "\n".join(path.read_text(encoding="utf-8") for path in PAGES)
    assert [name for name in SECTIONS if f"<!-- generated: {name} -->" not in all_text] == []


def test_the_api_reference_lists_every_public_name_and_no_internal_member() -> None:
    page = topic_text("python-reference")
    assert [name for name in kvctl.__all__ if f".{name}" not in page] == ["__version__"]
    assert "### Cluster.kill" in page
    assert "begin_anew" not in page


@pytest.mark.ci
def test_every_public_name_has_its_own_entry() -> None:
    names = [name for name in kvctl.__all__ if name != "__version__"]
    entries = {name: section_text(f"python {name}") or "" for name in names}
    assert [name for name, text in entries.items() if name not in text.partition("\n")[0]] == []


@pytest.mark.parametrize(
    ("name", "included", "excluded"),
    [
        ("Cluster.kill", "SIGKILL", "Cluster.pause"),
        ("kvctl.Client.put", "`ttl_s`", "Client.delete"),
        ("PutResult", "`acked`", "kvctl.Cluster"),
        ("IncrementResult", "`total`", "KeyValueClient"),
        ("ConditionFailedError", "`revision`", "ConfigError"),
        ("History.read", "EDN", "History.parse"),
        ("kvctl_env", "KVCTL_HOME", "kvctl_check"),
    ],
)
def test_a_python_name_shows_only_its_entry(name: str, included: str, excluded: str) -> None:
    text = definition_text(name)
    assert included in text
    assert excluded not in text


def test_a_section_includes_its_subsections_and_stops_at_the_next_section() -> None:
    text = section_text("guarantees limitations")
    assert re.findall(r"^## .+", text, re.MULTILINE) == ["## Limitations"]
    assert "### Unexpected siblings" in text
    assert section_text("guarantees nonsense") is None


def test_every_reference_to_a_json_schema_resolves() -> None:
    references = re.findall(r"`kvctl help (json [\w-]+)`", topic_text("python-reference"))
    assert references
    assert [name for name in references if section_text(name) is None] == []


def test_a_table_becomes_a_list_only_if_it_does_not_fit() -> None:
    table = "| Name | Kind | Note |\n| --- | --- | --- |\n| `a_rather_long_name` | gauge |  |\n"
    assert fit_tables(table, 80) == table
    assert fit_tables(table, 20) == "* **`a_rather_long_name`**\\\n  *Kind:* gauge\n"


def test_a_list_does_not_escape_a_pipe_as_its_table_did() -> None:
    table = "| Task | Command |\n| --- | --- |\n| Count | `kvctl scan \\| wc -l` |\n"
    assert fit_tables(table, 10) == "* **Count**\\\n  *Command:* `kvctl scan | wc -l`\n"


def test_pages_are_shown_without_their_comments_and_pictures() -> None:
    assert [name for name in topics() if re.search(r"<!--|!\[", topic_text(name))] == []


def test_a_page_opens_under_its_alias() -> None:
    assert topic_text("api") == topic_text("python-reference")


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("Cluster.kill", "### Cluster.kill\n"),
        ("python Cluster.kill", "### Cluster.kill\n"),
        ("api Cluster.kill", "### Cluster.kill\n"),
        ("metrics", "kvctl metrics --listen"),
        ("metrics", "| `kvctl_keys` |"),
    ],
)
def test_help_finds_python_names_and_both_parts_of_a_section(words, text, capfd) -> None:
    assert main(["help", *words.split()]) == 0
    assert text in capfd.readouterr().out


@pytest.mark.parametrize(
    ("name", "fact"),
    [
        ("autoscale", "80 minutes"),
        ("disks", "| The disk is full |"),
        ("events", "| `hint_stored` |"),
        ("example-service", "def test_"),  # This follows a comment that looks like a heading.
        ("exit-codes", "| 124 |"),
        ("exit codes", "| 124 |"),
        ("limits", "| Key size |"),
        ("metrics", "| `kvctl_keys` |"),
        ("stores", "REDISCLI_AUTH"),
        ("traces", "| `coordinate put` |"),
    ],
)
def test_a_merged_page_still_opens_under_its_name(name: str, fact: str) -> None:
    assert fact in topic_text(name)


def test_a_subsection_opens_under_the_name_of_a_merged_page() -> None:
    assert section_text("traces sampling").startswith("### Sampling\n")


@pytest.mark.parametrize(
    ("name", "suggested"),
    [("architcture", "architecture"), ("exit", "exit-codes"), ("grafana", "monitoring")],
)
def test_an_unknown_topic_suggests_a_page(name: str, suggested: str) -> None:
    with pytest.raises(InvalidRequestError) as rejected:
        topic_text(name)
    assert re.findall(r"kvctl help ([a-z-]+)", rejected.value.hint)[0] == suggested


def test_part_of_a_word_does_not_count_as_a_mention() -> None:
    assert "shboa" in topic_text("dashboard")
    with pytest.raises(InvalidRequestError) as rejected:
        topic_text("shboa")
    assert "dashboard" not in rejected.value.hint


@pytest.mark.parametrize(
    "name",
    [
        *("vnode", "VNodes", "split brain", "split-brain", "replication factor", "N", "R", "W"),
        *("eventual consistency", "consistent hashing", "last write wins", "fault injection"),
        *("sloppy quorum", "vector clock", "Merkle tree", "tombstone", "owner", "stand-in"),
        *("too late", "detour", "health check", "probe"),
    ],
)
def test_a_standard_term_is_defined(name: str) -> None:
    term = find_term(name)
    assert term is not None
    assert term.definition in (definition_text(name) or "")


def test_every_glossary_entry_is_reachable_and_names_a_page() -> None:
    terms = list(glossary())
    assert terms
    for term in terms:
        assert find_page(term.page) or section_text(term.page), term
        assert find_term(term.name) == term


def test_every_command_that_is_named_exists() -> None:
    named = {
        (name, word)
        for name in topics()
        if name != "json"  # the schema tests cover the commands on this page
        for word in re.findall(r"`kvctl ([a-z]+)", topic_text(name))
    }
    assert named
    assert [(name, word) for name, word in named if word not in COMMANDS] == []


def test_a_man_page_keeps_code_as_it_is_and_shows_tables_as_lists() -> None:
    text = "# t: about\n\nSay `a-b`.\n\n    $ kvctl ls\n\n| one | two |\n| --- | --- |\n| x | y |\n"
    assert man_page("t", "about", text).splitlines() == [
        '.TH "KVCTL-T" 7',
        ".SH NAME",
        "kvctl-t \\- about",
        ".SH DESCRIPTION",
        ".PP",
        "Say \\fBa\\-b\\fR.",
        ".PP",
        ".nf",
        "    $ kvctl ls",
        "",
        ".fi",
        ".TP",
        "one",
        "two",
        ".TP",
        "x",
        "y",
    ]


@pytest.mark.parametrize("name", ["CONTRIBUTING.md", "TOOLS.md", "RECIPES.md", "DATA_PATH.md"])
def test_contributing_guide_refers_only_to_existing_files(name: str) -> None:
    guide = (ROOT / ".github" / name).read_text(encoding="utf-8")
    roots = (ROOT, ROOT / "node" / "kvctl_node", ROOT / "kvctl")
    named = [path for path in re.findall(r"`([\w./]+)`", guide) if "/" in path[1:]]
    assert len(named) > 10
    assert [
        path
        for path in named
        if not any((root / path).exists() or (root / f"{path}.py").exists() for root in roots)
    ] == []


def test_the_github_actions_example_passes_only_declared_inputs() -> None:
    page = topic_text("install")
    [(action_path, arguments)] = re.findall(r"uses: OWNER/kvctl/(\S+)@main\n +with: \{(.+)\}", page)
    action = (ROOT / action_path / "action.yml").read_text(encoding="utf-8")
    inputs = action[action.index("\ninputs:") : action.index("\nruns:")]
    assert [
        name for name in re.findall(r"(\w+):", arguments) if f"\n  {name}:\n" not in inputs
    ] == []
