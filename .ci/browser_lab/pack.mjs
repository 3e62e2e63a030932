// Runs pack.py on Pyodide, with the working directory mounted at /build.

import { readFileSync } from "node:fs";
import { loadPyodide } from "pyodide";

const python = await loadPyodide();
python.mountNodeFS("/build", process.cwd());
try {
  python.runPython(readFileSync("pack.py", "utf8"));
  await python.runPythonAsync("await main()");
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
process.exit(); // Do not wait for the application's canceled timers.
