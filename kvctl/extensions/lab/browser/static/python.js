// Starts Pyodide with kvctl and its dependencies installed.

import createPyodideModule from "./vendor/pyodide.asm.js";
import { loadPyodide } from "./vendor/pyodide.js";

const INSTALL = `
import marshal, os, sys
from compression import zstd

def install(archive):
    files = marshal.loads(zstd.decompress(archive.to_bytes()))
    for directory in set(map(os.path.dirname, files)):
        os.makedirs(f"/app/{directory}", exist_ok=True)
    for path, content in files.items():
        with open(f"/app/{path}", "wb", buffering=0) as file:
            file.write(content)
    sys.path.insert(0, "/app")

install
`;

async function download(path) {
  const response = await fetch(new URL(path, import.meta.url));
  if (!response.ok) throw new Error(`cannot load ${path}: HTTP ${response.status}`);
  return response;
}

export async function loadPython() {
  const [python, archive] = await Promise.all([
    loadPyodide({
      indexURL: new URL("vendor/", import.meta.url).href,
      createPyodideModule,
      env: { TERM: "xterm-256color", COLORTERM: "truecolor", PYTHONDONTWRITEBYTECODE: "1" },
      stdout: console.log,
      stderr: console.error,
    }),
    download("packages.zst").then((response) => response.arrayBuffer()),
  ]);
  python.runPython(INSTALL)(archive);
  return python;
}
