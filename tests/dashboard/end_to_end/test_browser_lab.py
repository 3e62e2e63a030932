"""Tests for the lab on the documentation site, served as static files to a real browser."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from kvctl.extensions.lab.examples import EXAMPLES, example_text
from kvctl.extensions.lab.puzzles.puzzle import LIBRARY
from kvctl.extensions.lab.steps.script import parse_script
from tests.dashboard.end_to_end.browser import Browse, Browser
from tests.support.waiting import async_attempts

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[3]
MARKUP = "<img src=x> [b]bold[/b]"
HOMEWORK = f"""\ufeff# Homework {MARKUP}\r
# Read a stale value. \x1b[2J {MARKUP}\r
# hint: Use two coordinators.\r
cluster r=1 w=1\r
expect old(cart) > 0\r
"""
PLAY_SCRIPTS = """
import msgspec
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.state_document import run_document

def play(text):
    run = parse_script(text).run_to_end()
    journal = [(entry.kind, entry.node, entry.other, entry.text) for entry in run.cluster.journal]
    return msgspec.json.encode([journal, run_document(run)]).decode()
"""
KEY_CODES = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowRight": 39}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The built site. Set KVCTL_TEST_SITE to test an existing build."""
    if existing := os.environ.get("KVCTL_TEST_SITE"):
        return Path(existing).absolute()
    pytest.importorskip("mkdocs")
    pytest.importorskip("pagefind")
    directory = tmp_path_factory.mktemp("www") / "kvctl"
    subprocess.run([sys.executable, ROOT / ".ci/site.py", directory], check=True)
    return directory


@pytest.fixture
def url(site: Path, tmp_path: Path) -> Iterator[str]:
    """The site's URL, on a new origin with empty storage. The server also has `/hw1.lab`."""
    (tmp_path / "kvctl").symlink_to(site)
    (tmp_path / "hw1.lab").write_bytes(HOMEWORK.encode())
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/kvctl"
        server.shutdown()


class LabTab:
    """A student's view of the lab page."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    async def shows(self, text: str, *, present: bool = True) -> None:
        """Wait until the terminal or the rest of the page shows `text`, or no longer does."""
        shown = ""

        def describe() -> str:
            return f"{text!r} in\n{shown}\n{self.browser.console}"

        async for _ in async_attempts(describe):
            shown = await self.browser.evaluate("document.body.innerText") or ""
            for failure in ("the lab has stopped", "internal error"):
                assert failure not in shown, (shown, self.browser.console)
            if shown and (text in " ".join(shown.split())) == present:
                return

    async def press(self, *keys: str) -> None:
        for key in keys:
            if key not in KEY_CODES:
                await self.browser.press(key)
                continue
            for kind in ("keyDown", "keyUp"):
                await self.browser.call(
                    "Input.dispatchKeyEvent",
                    type=kind,
                    key=key,
                    windowsVirtualKeyCode=KEY_CODES[key],
                )

    async def click(self, text: str) -> None:
        """Click the button labeled `text`, or else its lowest occurrence in the terminal."""
        await self.browser.until_true(f"loading.hidden || {json.dumps(text)} === 'Stop'")
        x, y = await self.browser.evaluate(
            f"""{{const all = [...document.querySelectorAll('.xterm-rows span, button')];
            const text = {json.dumps(text)};
            const found = all.findLast(item => item.textContent.trim() === text)
                ?? all.findLast(item => item.textContent.includes(text));
            const box = found.getBoundingClientRect(), content = found.textContent;
            const middle = (content.lastIndexOf(text) + text.length / 2) / content.length;
            [box.x + box.width * middle, box.y + box.height / 2]}}"""
        )
        for kind in ("mousePressed", "mouseReleased"):
            await self.browser.call(
                "Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1
            )

    async def paste(self, text: str) -> None:
        await self.browser.evaluate(
            f"""{{const clipboardData = new DataTransfer();
            clipboardData.setData('text/plain', {json.dumps(text)});
            const event = new ClipboardEvent('paste', {{clipboardData}});
            document.activeElement.dispatchEvent(event)}}"""
        )

    async def choose_file(self, kind: str, path: Path) -> None:
        expression = f"document.getElementById('{kind}-file')"
        field = (await self.browser.call("Runtime.evaluate", expression=expression))["result"]
        await self.browser.call(
            "DOM.setFileInputFiles", files=[str(path)], objectId=field["objectId"]
        )

    async def resize(self, width: int, height: int) -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        await self.browser.call("Emulation.setDeviceMetricsOverride", **size)


@pytest.mark.ci(even_if_long=True)
def test_a_first_visit_reaches_the_first_puzzle_with_the_mouse_alone(
    browse: Browse, url: str
) -> None:
    notes = parse_script(example_text("intro")).notes

    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.open(f"{url}/lab/")
        await tab.shows(notes[1][:50])
        await tab.click("n1>n3")
        await tab.click("Drop")
        await tab.shows("> drop n1>n3 put cart")
        for button, step in (("Resume", 1), ("Deliver", 2), ("Back", 1)):
            await tab.shows(button)
            await tab.click(button)
            await tab.shows(notes[step][:50])
        for note in notes[2:]:
            await tab.click("Next")
            await tab.shows(note[:50])
        await tab.shows("n3 replied to the client: apples")
        await tab.click("Start puzzle 1")
        await tab.shows("Make a client read a stale value")
        assert await browser.evaluate("location.hash") == "#puzzle=old-value"

    browse(scenario)


def test_a_long_step_can_be_stopped_and_does_not_block_later_links(
    browse: Browse, url: str, tmp_path: Path
) -> None:
    (tmp_path / "day.lab").write_text("time 1d\n")

    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.open(f"{url}/lab/#script=/day.lab")
        await tab.shows("Opening day.lab Stop")
        await tab.click("Stop")
        await tab.shows("choose a puzzle or an example")
        await browser.evaluate("location.hash = 'script=../../day.lab'")
        await tab.shows("Opening day.lab")
        await browser.evaluate("location.hash = 'script='")
        await tab.shows("no messages in flight")
        await tab.press(*"pcart apples", "Enter")
        await tab.shows("> put cart apples")
        await tab.press(*":time 1d", "Enter")
        await tab.shows("Running a long step")
        await tab.click("Stop")
        await tab.shows("your earlier steps were kept")
        await tab.shows("> put cart apples")

    browse(scenario)


def test_a_student_solves_a_teachers_puzzle_and_the_download_passes_grading(
    browse: Browse, url: str, tmp_path: Path
) -> None:
    solutions = [tmp_path / "ann.lab", tmp_path / "hw1-solution.lab"]

    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        await browser.open(f"{url}/manual/lab.html")
        await tab.shows("Open the lab in your browser")
        await browser.open(await browser.evaluate("document.querySelector('p > a.btn').href"))
        await tab.shows("intro: step 1 of")
        await tab.choose_file("puzzle", tmp_path / "hw1.lab")
        await tab.shows(f"[2J {MARKUP}")
        await tab.press(*"pcart apples", "Enter", "e", *"pcart pears --via n1", "Enter")
        await tab.shows("n1 stored cart = pears")

        await browser.leave()
        await browser.open(f"{url}/lab/#puzzle=/hw1.lab")
        await tab.shows("n1 stored cart = pears")
        await tab.press(*"rcart --via n2", "Enter")
        await tab.shows("Solved: ")
        await tab.press(*r":save $'\xff.lab'", "Enter")
        await tab.shows("invalid file name")
        await tab.press("Escape")
        await tab.shows("q quit")
        await tab.press(*":save ann.lab", "Enter")
        await tab.shows("saved ann.lab")
        await browser.call("Runtime.evaluate", expression="download.click()", userGesture=True)
        await browser.until(lambda _: all(path.exists() for path in solutions))
        assert await browser.evaluate("document.images.length") == 0
        assert not [other for other in browser.requested if re.match(r"https?://(?!127\.)", other)]

    browse(scenario)
    grade = [sys.executable, "-m", "kvctl", "lab", "grade", tmp_path / "hw1.lab", *solutions]
    subprocess.run(grade, check=True)


def test_the_page_accepts_the_mouse_pasting_resizing_and_bad_links(
    browse: Browse, url: str
) -> None:
    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.open(f"{url}/lab/#puzzle=old-value")
        await tab.shows("Not solved yet")
        await tab.paste("put cart a\r\nsettle\r\nput cart b --via n1\r\nget cart --via n2\r\n")
        await tab.shows("Run 4 pasted commands")
        await tab.press("y")
        await tab.shows("ran 4 pasted commands")
        await tab.shows("A stale read ✓")
        await tab.press("n")
        await tab.shows("siblings(cart) > 1")
        await browser.call("Input.insertText", text="settle\nsettle")  # as by dictation
        await tab.shows("Run 2 pasted commands")
        await tab.press("n")

        for fragment, error in {
            "puzzle=<img>": "unknown puzzle '<img>'",
            "puzzle=missing.lab": "HTTP 404 hint: check the link",
            "puzzle=../index.html": "of index.html",
            "script=packages.zst": "larger than 256 KiB",
            "script=a.lab&data=A": "missing or corrupt",
        }.items():
            await browser.evaluate(f"location.hash = '{fragment}'")
            await tab.shows(error)
            assert await browser.evaluate("location.hash") == "#puzzle=two-siblings"

        await browser.evaluate("location.hash = 'script=paxos'")
        await tab.shows("paxos: step 0 of")
        await tab.press("ArrowRight")
        await tab.shows("prepare lock: ballot 1")
        await tab.click("timeline")
        await tab.shows("lab › timeline")
        await tab.press("?")
        await tab.shows("esc close")
        await tab.press("Escape", *"12345789")
        await tab.resize(700, 500)
        await tab.shows("press v for the diagram")
        await browser.call("Emulation.clearDeviceMetricsOverride")

    browse(scenario)


def test_every_built_in_script_has_the_same_events_as_natively(browse: Browse, url: str) -> None:
    scripts = {name: example_text(name) for name in EXAMPLES}
    scripts |= {path.name: path.read_text(encoding="utf-8") for path in LIBRARY.glob("*.lab")}
    scripts["bulk steps"] = "fill 20\nscan\nbench --keys 40 --time 20ms\nadd n4\nsettle 2s\n"
    native = {}
    exec(PLAY_SCRIPTS, native)

    async def scenario(browser: Browser) -> None:
        await browser.open(f"{url}/lab/vendor/")  # A page that does not start its own Python.
        await browser.until_true("location.pathname.endsWith('/vendor/')")
        await browser.evaluate(
            f"""import('{url}/lab/python.js').then(module => module.loadPython()).then(python => {{
                window.play = python.runPython({json.dumps(PLAY_SCRIPTS + "play")}); }})"""
        )
        for name, text in scripts.items():
            result = await browser.evaluate(
                f"try {{ play({json.dumps(text)}) }} catch (e) {{ `${{e}}` }}"
            )
            assert result.startswith("["), result
            assert json.loads(result) == json.loads(native["play"](text)), name

    browse(scenario)


def test_the_screen_is_redrawn_if_the_window_shrinks_and_grows_back(
    browse: Browse, url: str
) -> None:
    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await tab.resize(1280, 720)
        await browser.open(f"{url}/lab/#script=")
        await tab.shows("no messages in flight")
        await tab.press(*"pcart apples", "Enter")
        await tab.shows("> put cart apples")
        # Deliver both sizes at once, as happens while the worker is busy with a long step.
        await browser.evaluate(
            """var held = [], post = Worker.prototype.postMessage;
            Worker.prototype.postMessage = function (text) {
                text === "ping" ? post.call(this, text) : held.push(post.bind(this, text)) }"""
        )
        for count, height in enumerate((150, 720), 1):
            await tab.resize(1280, height)
            await browser.until_true(f"held.length >= {count}")
        await browser.evaluate("held.forEach(send => send())")
        for text in ("LIVE", "> put cart apples", "9:lab"):
            await tab.shows(text)
        await browser.call("Emulation.clearDeviceMetricsOverride")

    browse(scenario)


def test_the_pages_follow_the_steps_of_an_example(browse: Browse, url: str) -> None:
    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.open(f"{url}/lab/#script=siblings")
        await tab.shows("siblings: step 0 of")
        await tab.press(*["ArrowRight"] * 8, "3")
        await tab.shows("siblings: step 8 of")
        await tab.shows("=bread")
        for button, step in (("Next", 9), ("Back", 8)):
            await tab.click(button)
            await tab.shows(f"siblings: step {step} of")
            await tab.shows("=bread")
        await tab.press("m", *":settle", "Enter")
        await tab.shows("no keys have siblings")

        await browser.evaluate("location.hash = 'script=hint'")
        await tab.shows("hint: step 0 of")
        await tab.press(*["ArrowRight"] * 5, "1")
        await tab.shows("n4 for n2")

    browse(scenario)


def test_the_next_puzzle_opens_at_once_because_the_steps_are_kept(browse: Browse, url: str) -> None:
    async def scenario(browser: Browser) -> None:
        tab = LabTab(browser)
        await browser.open(f"{url}/lab/#puzzle=old-value")
        await tab.shows("Not solved yet")
        await tab.press(*":put ")
        await tab.paste("cart\n")
        await tab.press(*" apples", "Enter")
        await tab.shows("> put cart apples")
        await tab.click("Next puzzle")
        await tab.shows("siblings(cart) > 1")
        await browser.evaluate("location.hash = 'puzzle=old-value'")
        await tab.shows("> put cart apples")

    browse(scenario)


FIRST_RESULTS = {
    **{name: f"kvctl {name}" for name in ("up", "get", "put", "down", "status", "lab")},
    "kvctl get": "kvctl get",
    "kvctl up": "kvctl up",
    "--via": "",
    "error: unknown": "",
    "n1>n3 (hint*": "",
}
"""Queries, and the title of the page that must come first, if any."""


def test_the_search_takes_any_text_and_lists_a_command_first(browse: Browse, url: str) -> None:
    first = "document.querySelector('.pagefind-ui__result-link')"

    async def scenario(browser: Browser) -> None:
        for query, title in FIRST_RESULTS.items():
            await browser.leave()
            await browser.open(f"{url}/manual/lab.html")
            await browser.until_true("!!document.querySelector('[name=q]')")
            browser.requested.clear()
            await browser.evaluate(
                f"{{const field = document.querySelector('[name=q]');"
                f"field.value = {json.dumps(query)}; field.form.submit()}}"
            )
            # An expression would fail during the navigation.
            await browser.until(lambda _: any("pagefind" in other for other in browser.requested))
            await browser.until_true(f"!!{first}")
            assert title in ("", await browser.evaluate(f"{first}.textContent")), query
            assert (await browser.evaluate(f"{first}.href")).startswith(f"{url}/")

    browse(scenario)


def test_no_page_shows_a_code_fence(site: Path) -> None:
    pages = site.glob("**/*.html")
    assert not [page.name for page in pages if "```" in page.read_text(encoding="utf-8")]
    recipes = (site / "recipes.html").read_text(encoding="utf-8")
    assert re.search(r"<pre><code>HINT_BACKLOG[^<]*</code></pre>\s*</li>\s*<li>", recipes)
