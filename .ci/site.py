#!/usr/bin/env python3
"""Build the documentation site: `.ci/site.py DIR`.

Every page is generated from an existing source: the README, the manual (`kvctl help --write`) and
each command's `--help`. Requires mkdocs, but no network access.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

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
nav:
  - Overview: index.md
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

    Links to files other than manual pages become plain text.
    """

    def link(found: re.Match[str]) -> str:
        mark, text, target = found.groups()
        if target.startswith(_MANUAL):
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
    manual = [
        f"      - {page.stem}: manual/{page.name}" for page in sorted(docs.glob("manual/*.md"))
    ]
    commands = list(command_pages(docs))
    return "\n".join(["  - Manual:", *manual, "  - Commands:", *commands])


def main() -> int:
    """Build the site in the directory given on the command line."""
    site = Path(sys.argv[1]).absolute()
    with tempfile.TemporaryDirectory() as scratch:
        docs = Path(scratch, "docs")
        docs.mkdir()
        config = Path(scratch, "mkdocs.yml")
        config.write_text(CONFIG.format(docs=docs, site=site, nav=write_docs(docs)))
        build = [sys.executable, "-m", "mkdocs", "build", "--strict", "--quiet", "-f", str(config)]
        return subprocess.run(build, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
