"""Detection of the browser, where Python has no threads, signals or terminal device."""

import sys

IN_BROWSER = sys.platform == "emscripten"
