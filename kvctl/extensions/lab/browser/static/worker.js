// Runs the Python session (../session.py), and relays its messages to and from the page.

import { loadPython } from "./python.js";

const send = (message) => postMessage(JSON.stringify(message));
const fail = (error) => send({ type: "failed", message: error.message.trim().split("\n").pop() });

// Pyodide reports neither progress nor failed downloads, so watch its requests.
const plainFetch = fetch;
self.fetch = (url, options) => {
  const response = plainFetch(url, options);
  response.then(reportProgress).catch((error) => fail(new Error(`${url}: ${error.message}`)));
  return response;
};

async function reportProgress(response) {
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  const write = (chunk) => send({ type: "progress", bytes: chunk.length });
  await response.clone().body.pipeTo(new WritableStream({ write }));
}

async function startSession() {
  const python = await loadPython();
  python.FS.mkdir("/downloads");
  python.FS.chdir("/downloads");
  python.runPython("import gc; gc.disable()"); // The lab enables it after the first frame.
  const { Session } = python.pyimport("kvctl.extensions.lab.browser.session");
  send({ type: "pong" });
  return Session((text) => postMessage(text), "/tmp", "/downloads");
}

const started = startSession();
started.then((session) => session.run()).catch(fail);
onmessage = ({ data }) => {
  if (data === "ping") send({ type: "pong" });
  else started.then((session) => session.receive(data)).catch(fail);
};
