// The toolbar, saved work and downloads. Text from a file is only ever assigned as plain text.

import manifest from "./manifest.js";
import { fragmentForFile, readSource } from "./sources.js";
import { openTerminal } from "./terminal.js";

const STORAGE_PREFIX = "kvctl-lab:";
const DOWNLOAD_SHARE = 0.8; // The rest of the progress bar stands for starting Python.

const element = (id) => document.getElementById(id);
const worker = new Worker("worker.js", { type: "module" });
const send = (message) => worker.postMessage(JSON.stringify(message));
const terminal = openTerminal(element("terminal"), send);

const requested = []; // The {fragment, source} of each request that the worker has yet to answer.
let current = null;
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

function request(target, startOver = false) {
  requested.push(target);
  send({ type: "open", source: target.source, storage: savedWork(), start_over: startOver });
}

async function openFragment() {
  const fragment = location.hash.slice(1);
  try {
    const source = await readSource(fragment, manifest.fileBytesMax);
    if (fragment === location.hash.slice(1)) request({ fragment, source });
  } catch (error) {
    reject(`cannot open the link: ${error.message}`, "download the file, and open it here");
  }
}

// Report a source that cannot be opened, and stay on the current one.
function reject(message, hint) {
  showNotice(message, hint);
  element("loading").hidden = true;
  if (current) history.replaceState(null, "", `#${current.fragment}`);
  else element("menu").selectedIndex = -1;
}

const handlers = {
  progress({ bytes }) {
    loadedBytes += bytes;
    const share = loadedBytes / manifest.downloadBytes;
    element("progress").value = DOWNLOAD_SHARE * share;
    element("phase").textContent =
      share < 1 ? `Downloading the lab (${Math.floor(100 * share)}%)` : "Starting the cluster";
  },
  opened({ warning }) {
    current = requested.shift();
    document.title = [current.source.name, "kvctl lab"].filter(Boolean).join(" - ");
    element("download").disabled = element("start-over").disabled = false;
    showNotice(warning);
    updateMenu();
    terminal.focus();
  },
  rejected({ message, hint }) {
    requested.shift();
    reject(message, hint);
  },
  output({ data }) {
    element("loading").hidden = true;
    terminal.write(data);
  },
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
    element("loading").hidden = true;
    showNotice(`the lab has stopped: ${message}`, "reload the page to continue");
  },
};

worker.onmessage = ({ data }) => {
  const message = JSON.parse(data);
  handlers[message.type](message);
};
worker.onerror = ({ message }) => handlers.failed({ message: message ?? "cannot load its scripts" });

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
element("notice").lastChild.onclick = () => showNotice("");
for (const button of document.querySelectorAll("button")) {
  button.addEventListener("click", () => terminal.focus());
}
addEventListener("hashchange", openFragment);

handlers.progress({ bytes: 0 });
updateMenu();
openFragment();
