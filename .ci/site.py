#!/usr/bin/env python3
"""Build the documentation site: `.ci/site.py DIR`.

Every page is generated from an existing source: the README, the manual (`kvctl help --write`) and
each command's `--help`. The browser lab goes in `DIR/lab`. The build needs the `site` extra and
Node.js, and downloads the lab's pinned dependencies from npm and PyPI.
"""

from __future__ import annotations

import argparse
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

ROOT = Path(__file__).parents[1]
CONFIG = """\
site_name: kvctl
site_description: A local Dynamo-style key-value cluster for learning and fault injection testing
docs_dir: {docs}
site_dir: {site}
use_directory_urls: false
theme:
  name: readthedocs
  highlightjs: false
  navigation_depth: 2
plugins: [search]
extra_css: [style.css]
markdown_extensions: [tables, fenced_code]
validation:
  anchors: warn
nav:
  - Overview: index.md
  - Lab in your browser: lab/index.html
{nav}
  - Contributing: contributing.md
  - Changelog: changes.md
"""
STYLE = """\
.wy-table-responsive table td, .wy-table-responsive table th { white-space: normal }
.wy-nav-content { max-width: 1000px }
.rst-content :not(pre) > code { white-space: normal }
"""


PAGES = {
    "index.md": "README.md",
    "contributing.md": ".github/CONTRIBUTING.md",
    "changes.md": ".github/CHANGELOG.md",
}
_LINK = re.compile(r"(!?)\[([^]]*)\]\((?!https?:|#)([^)]*)\)")
_LAB_BUTTON = (
    '\n\n<p><a class="btn" href="{root}lab/index.html">Open the lab in your browser</a></p>\n'
)
_LAB_PAGES = ("index.md", "manual/lab.md", "manual/learn.md", "manual/assignments.md")
"""The pages with a button below the title. Their sources cannot know where the site is hosted."""
_MANUAL = "kvctl/manual/topics"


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


def command_pages(docs: Path) -> Iterator[str]:
    """Write one page per command group, and yield its navigation entry."""
    for title, section in SECTIONS.items():
        parts = [f"# {title}"]
        for name, entry in section.items():
            parts += [f"## kvctl {name}", entry.summary, f"```\n{run_kvctl(name, '--help')}```"]
        page = f"commands-{title.lower()}.md"
        (docs / page).write_text("\n\n".join(parts) + "\n", encoding="utf-8")
        yield f"      - {title}: {page}"


def page_of(document: Path, docs: Path) -> str:
    """Convert a repository document to a site page, and copy its images to `docs`.

    Links to files that are not on the site become plain text.
    """

    def link(found: re.Match[str]) -> str:
        mark, text, target = found.groups()
        for page, source in PAGES.items():
            if (document.parent / target).resolve() == (ROOT / source).resolve():
                return f"[{text}]({page})"
        if _MANUAL in target:
            return f"[{text}](manual/{Path(target).name})"
        if not mark:
            return text
        (docs / target).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(document.parent / target, docs / target)
        return found[0]

    return _LINK.sub(link, document.read_text(encoding="utf-8"))


def write_docs(docs: Path) -> str:
    """Write all pages and return the navigation entries."""
    (docs / "style.css").write_text(STYLE)
    for page, document in PAGES.items():
        (docs / page).write_text(page_of(ROOT / document, docs), encoding="utf-8")
    run_kvctl("help", "--write", str(docs / "manual"))
    for page in _LAB_PAGES:
        button = _LAB_BUTTON.format(root="../" * page.count("/"))
        text = (docs / page).read_text(encoding="utf-8")
        (docs / page).write_text(text.replace("\n", button, 1), encoding="utf-8")
    manual = [
        f"      - {page.stem}: manual/{page.name}" for page in sorted(docs.glob("manual/*.md"))
    ]
    commands = list(command_pages(docs))
    return "\n".join(["  - Manual:", *manual, "  - Commands:", *commands])


def main() -> int:
    """Build the site in the directory given on the command line."""
    parser = argparse.ArgumentParser(description="Build the documentation site and the lab.")
    parser.add_argument("directory", type=Path, help="a new directory, or an earlier build")
    site = parser.parse_args().directory.absolute()
    if any(site.glob("*")) and not (site / "manual/lab.html").exists():  # mkdocs would erase it.
        parser.error(f"{site} is neither empty nor an earlier build")
    if not shutil.which("npm"):
        parser.error("npm was not found; install Node.js 18 or later")
    if not find_spec("mkdocs"):
        parser.error("mkdocs was not found; run `pip install -c requirements.lock '.[site]'`")
    with tempfile.TemporaryDirectory() as scratch:
        docs = Path(scratch, "docs")
        build_lab(docs / "lab", Path(scratch, "lab"))
        config = Path(scratch, "mkdocs.yml")
        config.write_text(CONFIG.format(docs=docs, site=site, nav=write_docs(docs)))
        build = [sys.executable, "-m", "mkdocs", "build", "--strict", "-f", str(config)]
        return subprocess.run(build, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
