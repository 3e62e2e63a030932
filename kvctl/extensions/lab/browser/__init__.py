"""The lab as a static web page: the Textual application on Pyodide, drawn by xterm.js.

Python runs in a web worker, so a long step never blocks the page. The page and the worker are in
the `static` directory, and `.ci/site.py` bundles them with their dependencies. Nothing here imports
Pyodide, so the same code can be tested natively. Pyodide has no threads, sockets or processes.

* `session`: handles the page's messages, and runs one application after another.
* `activity`: opens a puzzle or a script, and restores the work that the browser has saved.
* `driver`: connects Textual to the page's terminal.
* `murmur3`: takes the place of `mmh3`, which has no WebAssembly wheel on PyPI.
"""
