// The toolbar, saved work and downloads. Text from a file is only ever assigned as plain text.

import { startEngine } from "./engine.js";
import manifest from "./manifest.js";
import { fragmentForFile, readSource } from "./sources.js";
import { openTerminal } from "./terminal.js";

const STORAGE_PREFIX = "kvctl-lab:";
const EMPTY_CLUSTER_KEY = "script:e3b0c44298fc1c14"; // The hash of an empty script.
const DOWNLOAD_SHARE = 0.8; // The rest of the progress bar stands for starting Python.

const element = (id) => document.getElementById(id);

const requested = []; // The {fragment, source} of each request that the worker has yet to answer.
let current = null;
let isOpening = true; // True from a request until its first frame.
let loadedBytes = 0;
const unsaved = {}; // Work that local storage refused, which lasts until the tab is closed.

function showNotice(message, hint) {
  element("notice").hidden = !message;
  element("notice").firstChild.textContent = hint ? `${message}\nhint: ${hint}` : message;
}

function savedWork() {
  const work = {};
  try {
    for (const [key, value] of Object.entries(localStorage)) {
      if (key.startsWith(STORAGE_PREFIX)) work[key.slice(STORAGE_PREFIX.length)] = value;
    }
  } catch (error) {
    console.warn(error); // Storage is disabled. The user is told when there is work to save.
  }
  return { ...work, ...unsaved };
}

function isSolved(work) {
  try {
    return JSON.parse(work).progress.solution.length > 0;
  } catch {
    return false; // Missing or corrupt. Opening the puzzle reports the latter.
  }
}

function updateMenu() {
  const work = savedWork();
  const puzzle = ([name, title]) =>
    new Option(isSolved(work[name]) ? `${title} ✓` : title, `puzzle=${name}`);
  const example = ([name, title]) => new Option(title, `script=${name}`);
  element("puzzles").replaceChildren(...Object.entries(manifest.puzzles).map(puzzle));
  element("examples").replaceChildren(...Object.entries(manifest.examples).map(example));
  if (!current) return;
  const { kind, name, data } = current.source;
  Object.assign(element("own-file"), { hidden: data === undefined, textContent: name });
  const numbered = Object.keys(manifest.puzzles)[name - 1];
  element("menu").value = data === undefined ? `${kind}=${numbered ?? name}` : "";
}

// Cover the terminal while the lab is loading, opening something, or running a long step.
function showProgress() {
  const share = loadedBytes / manifest.downloadBytes;
  const name = (requested.at(-1) ?? current)?.source.name || "an empty cluster";
  let phase = isOpening ? `Opening ${name}` : "Running a long step";
  if (share < 1 && !engine.isBusy) {
    phase = `Downloading the lab (${Math.floor(100 * share)}%)`;
    element("progress").value = DOWNLOAD_SHARE * share;
  } else {
    element("progress").removeAttribute("value");
  }
  element("phase").textContent = phase;
  element("loading").hidden = !(isOpening || engine.isBusy);
  element("stop").hidden = !engine.isBusy;
}

function request(target, startOver = false) {
  if (engine.isBusy) restartEngine();
  requested.push({ ...target, startOver });
  isOpening = true;
  showProgress();
  send({ type: "open", source: target.source, storage: savedWork(), start_over: startOver });
}

function restartEngine() {
  engine.restart();
  requested.length = loadedBytes = 0;
  isOpening = false;
  element("download").disabled = true;
  terminal.reset();
}

// Return to the saved work, unless opening that is what takes so long.
function stop() {
  const stopped = isOpening ? (requested.at(-1) ?? current) : null;
  restartEngine();
  if (current && current.fragment !== stopped?.fragment) {
    history.replaceState(null, "", `#${current.fragment}`);
    request({ ...current, notice: "stopped; your earlier steps were kept" });
  } else {
    current = stopped;
    element("start-over").disabled = false;
    element("menu").selectedIndex = -1;
    showNotice("stopped", "choose a puzzle or an example from the menu");
    showProgress();
  }
}

async function openFragment() {
  if (!location.hash && !(EMPTY_CLUSTER_KEY in savedWork())) {
    history.replaceState(null, "", "#script=intro");
  }
  const fragment = location.hash.slice(1);
  try {
    const source = await readSource(fragment, manifest.fileBytesMax);
    if (fragment === location.hash.slice(1)) request({ fragment, source });
  } catch (error) {
    const hint = error.hint ?? "check the link, or ask its author for a new one";
    reject(`cannot open the link: ${error.message}`, hint);
  }
}

// Report a source that cannot be opened, and stay on the current one.
function reject(message, hint) {
  showNotice(message, hint);
  isOpening = requested.length > 0;
  showProgress();
  if (current) history.replaceState(null, "", `#${current.fragment}`);
  else element("menu").selectedIndex = -1;
}

const handlers = {
  progress({ bytes }) {
    loadedBytes += bytes;
    showProgress();
  },
  busy() {
    // A later link must not wait for a script that may never finish.
    if (engine.isBusy && requested.length > 1) request(requested.at(-1), requested.at(-1).startOver);
    showProgress();
  },
  shown() {
    isOpening = requested.length > 0;
    showProgress();
  },
  opened({ warning }) {
    const { fragment, source, notice } = requested.shift();
    current = { fragment, source };
    document.title = [current.source.name, "kvctl lab"].filter(Boolean).join(" - ");
    element("download").disabled = element("start-over").disabled = false;
    showNotice(warning || notice);
    updateMenu();
    terminal.focus();
  },
  rejected({ message, hint }) {
    requested.shift();
    reject(message, hint);
  },
  output: ({ data }) => terminal.write(data),
  store({ key, work }) {
    try {
      localStorage.setItem(STORAGE_PREFIX + key, work);
      delete unsaved[key];
    } catch {
      if (!(key in unsaved)) {
        showNotice("this browser cannot save your work", "download your steps before you leave");
      }
      unsaved[key] = work;
    }
    updateMenu();
  },
  download({ name, text }) {
    const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  },
  next: ({ name }) => (location.hash = `puzzle=${name}`),
  notice: ({ message }) => showNotice(message),
  failed({ message }) {
    isOpening = false;
    showProgress();
    showNotice(`the lab has stopped: ${message}`, "reload the page to continue");
  },
};

const engine = startEngine(handlers);
const { send } = engine;
const terminal = openTerminal(element("terminal"), send);

for (const kind of ["puzzle", "script"]) {
  const input = element(`${kind}-file`);
  element(`open-${kind}`).onclick = () => input.click();
  input.onchange = async () => {
    const [file] = input.files;
    try {
      location.hash = await fragmentForFile(kind, file, manifest.fileBytesMax);
    } catch (error) {
      showNotice(`cannot open ${file.name}: ${error.message}`);
    }
    input.value = "";
  };
}
element("menu").onchange = ({ target }) => (location.hash = target.value);
element("download").onclick = () => send({ type: "download" });
element("start-over").onclick = () => {
  if (confirm("Discard your steps and start over?")) request(current, true);
};
element("stop").onclick = stop;
element("notice").lastChild.onclick = () => showNotice("");
for (const button of document.querySelectorAll("button")) {
  button.addEventListener("click", () => terminal.focus());
}
addEventListener("hashchange", openFragment);

handlers.progress({ bytes: 0 });
updateMenu();
openFragment();
