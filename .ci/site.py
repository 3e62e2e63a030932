#!/usr/bin/env python3
"""Build the documentation site: `.ci/site.py DIR`.

Every page is generated from an existing source: the README, the manual's pages and
each command's `--help`. The browser lab goes in `DIR/lab`. The build needs the `site` extra and
Node.js, and downloads the lab's pinned dependencies from npm and PyPI.
"""

import argparse
import ast
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

from browser_lab import build_lab

from kvctl.cli.registry import SECTIONS
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles
from kvctl.manual.catalog import FIRST_GROUP, GUIDE_GROUPS, page_groups

ROOT = Path(__file__).resolve().parents[1]
THEME = ROOT / ".ci/site_theme"
CONFIG = """\
site_name: kvctl
site_description: A local Dynamo-style key-value cluster for learning and fault injection testing
docs_dir: {docs}
site_dir: {site}
use_directory_urls: false
theme:
  name: readthedocs
  custom_dir: {theme}
  static_templates: [404.html, search.html]
  highlightjs: false
  navigation_depth: 3
  sticky_navigation: false
plugins: []
extra_css: [style.css]
markdown_extensions: [tables, fenced_code]
validation:
  anchors: warn
nav: {nav}
"""
STYLE = """\
.wy-table-responsive table td, .wy-table-responsive table th { white-space: normal }
.wy-nav-content { max-width: 1000px }
.wy-menu a { scroll-margin-top: 50vh }
.rst-content :not(pre) > code { white-space: normal }
.rst-content a code { color: inherit; text-decoration: underline }
#results .pagefind-ui__result-tags { display: none }
"""
PAGES = {
    "index.md": ROOT / "README.md",
    "contributing.md": ROOT / ".github/CONTRIBUTING.md",
    "tools.md": ROOT / ".github/TOOLS.md",
    "recipes.md": ROOT / ".github/RECIPES.md",
    "data-path.md": ROOT / ".github/DATA_PATH.md",
    "changes.md": ROOT / ".github/CHANGELOG.md",
    "storage.md": ROOT / "node/kvctl_node/storage/__init__.py",
    **{f"manual/{path.name}": path for path in ROOT.glob("kvctl/manual/**/*.md")},
}
"""The source of each page, by its path on the site."""
_LINK = re.compile(r"(!?)\[([^]]*)\]\((?!https?:|#)([^)#]*)([^)]*)\)")
_PUZZLE_ITEM = re.compile(r"^\* Puzzle: .*(?:\n  .*)*", re.MULTILINE)
_PUZZLE_NAME = re.compile(r"`(?:kvctl lab puzzles )?([\w-]+)`")
_LAB_BUTTON = (
    '\n\n<p><a class="btn" href="{root}lab/index.html">Open the lab in your browser</a></p>\n'
)
_LAB_PAGES = ("index.md", "manual/lab.md", "manual/learn.md", "manual/assignments.md")
"""The pages with a button below the title. Their sources cannot know where the site is hosted."""


def run_kvctl(*words: str) -> str:
    """Run a kvctl command and return its stdout."""
    done = subprocess.run(
        [sys.executable, "-m", "kvctl", *words],
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, "COLUMNS": "100", "NO_COLOR": "1"},
    )
    return done.stdout


def command_pages(docs: Path) -> Iterator[dict[str, list[str]]]:
    """Write one page per command, so that a search finds it by its title. Yield each group."""
    (docs / "commands").mkdir()
    for title, section in SECTIONS.items():
        for name, entry in section.items():
            text = f"# kvctl {name}\n\n{entry.summary}\n\n```\n{run_kvctl(name, '--help')}```\n"
            (docs / f"commands/{name}.md").write_text(text, encoding="utf-8")
        yield {title: [f"commands/{name}.md" for name in section]}


def with_site_links(page: str, docs: Path) -> str:
    """Return a page with its links adapted to the site, and copy its pictures to `docs`.

    Links to files that are not on the site become plain text.
    """
    source, root = PAGES[page], "../" * page.count("/")
    pages = {path: name for name, path in PAGES.items()}

    def link(found: re.Match[str]) -> str:
        is_picture, text, path, anchor = found.groups()
        target = (source.parent / path).resolve()
        if is_picture:
            shutil.copy(target, docs / "pictures")
            return f"![{text}]({root}pictures/{target.name})"
        return f"[{text}]({root}{pages[target]}{anchor})" if target in pages else text

    text = source.read_text(encoding="utf-8")
    if source.suffix == ".py":
        text = f"# {source.parent.name.title()} overview\n\n{ast.get_docstring(ast.parse(text))}\n"
    text = _LINK.sub(link, text)
    return text.replace("\n", _LAB_BUTTON.format(root=root), 1) if page in _LAB_PAGES else text


def with_puzzle_links(course: str) -> str:
    """Link the course's puzzles to the browser lab. Exit unless it names exactly the lab's."""
    linked = set()

    def link(found: re.Match[str]) -> str:
        linked.add(found[1])
        return f'<a href="../lab/index.html#puzzle={found[1]}">{found[0]}</a>'

    course = _PUZZLE_ITEM.sub(lambda item: _PUZZLE_NAME.sub(link, item[0]), course)
    if mismatched := linked ^ {puzzle.name for puzzle in all_puzzles()}:
        sys.exit(f"the course and the lab have different puzzles: {', '.join(sorted(mismatched))}")
    return course


def write_docs(docs: Path) -> str:
    """Write all pages, and return the sidebar. A page without a label is listed by its title."""
    (docs / "style.css").write_text(STYLE)
    (docs / "manual").mkdir()
    (docs / "pictures").mkdir()
    for page in PAGES:
        text = with_site_links(page, docs)
        if page == "manual/learn.md":
            text = with_puzzle_links(text)
        (docs / page).write_text(text, encoding="utf-8")
    groups: dict[str, list[object]] = {}
    for title, names in page_groups().items():
        kind = "Guides" if title in GUIDE_GROUPS else "Reference"
        groups[f"{kind}: {title}"] = [f"manual/{name}.md" for name in names]
    groups[f"Guides: {FIRST_GROUP}"][1:1] = [
        {"Overview and tour": "index.md"},
        {"Lab in your browser": "lab/index.html"},
    ]
    groups["Command reference"] = list(command_pages(docs))
    groups["About"] = [
        "manual/index.md",
        "contributing.md",
        "tools.md",
        "recipes.md",
        "data-path.md",
        "storage.md",
        "changes.md",
        {"Licenses": "lab/licenses.txt"},
    ]
    return json.dumps([{title: pages} for title, pages in groups.items()])


def main() -> int:
    """Build the site in the directory given on the command line."""
    parser = argparse.ArgumentParser(description="Build the documentation site and the lab.")
    parser.add_argument("directory", type=Path, help="a new directory, or an earlier build")
    site = parser.parse_args().directory.absolute()
    if any(site.glob("*")) and not (site / "manual/lab.html").exists():  # mkdocs would erase it.
        parser.error(f"{site} is neither empty nor an earlier build")
    if not shutil.which("npm"):
        parser.error("npm was not found; install Node.js 26 or later")
    for tool in ("mkdocs", "pagefind"):
        if not find_spec(tool):
            parser.error(f"{tool} was not found; run `pip install -c requirements.lock '.[site]'`")
    with tempfile.TemporaryDirectory() as scratch:
        docs = Path(scratch, "docs")
        build_lab(docs / "lab", Path(scratch, "lab"))
        config = Path(scratch, "mkdocs.yml")
        config.write_text(CONFIG.format(docs=docs, site=site, theme=THEME, nav=write_docs(docs)))
        build = [sys.executable, "-m", "mkdocs", "build", "--strict", "-f", str(config)]
        if status := subprocess.run(build, check=False).returncode:
            return status
    index = [sys.executable, "-m", "pagefind", "--site", str(site), "--quiet", "--keep-index-url"]
    return subprocess.run(index, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
