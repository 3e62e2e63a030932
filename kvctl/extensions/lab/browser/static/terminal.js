// The xterm.js terminal, which fills its element.

import { FitAddon } from "./vendor/addon-fit.js";
import { Terminal } from "./vendor/xterm.js";

const CLIPBOARD_SEQUENCE = 52;

// Prefer a font that leaves room for the full layout, and otherwise one that fits 80x24.
function fontSize({ clientWidth, clientHeight }) {
  const fitting = (columns, rows) =>
    Math.floor(Math.min(clientWidth / columns / 0.61, clientHeight / rows / 1.2));
  const full = fitting(120, 35);
  return full >= 13 ? Math.min(full, 17) : Math.max(7, Math.min(fitting(80, 24), 13));
}

// Leave pasting, reloading, zooming and the way out of the terminal to the browser.
function isBrowserKey({ key, ctrlKey, shiftKey }) {
  return /^F\d+$/.test(key) || (shiftKey && key === "Tab") || (ctrlKey && /^[vrl0=+-]$/i.test(key));
}

// The terminal would drop the line breaks of text that is inserted in one piece, as by dictation.
function pasteInsertedLines(terminal, event) {
  if (event.inputType === "insertText" && /[\r\n]/.test(event.data)) {
    event.preventDefault();
    terminal.paste(event.data);
  }
}

export function openTerminal(element, send) {
  const terminal = new Terminal({
    fontFamily: "Menlo, 'Cascadia Mono', 'DejaVu Sans Mono', Consolas, monospace",
    scrollback: 0,
    theme: { background: "#121212" },
  });
  const addon = new FitAddon();
  terminal.loadAddon(addon);
  terminal.open(element);
  terminal.attachCustomKeyEventHandler((event) => !isBrowserKey(event));
  element.addEventListener("beforeinput", (event) => pasteInsertedLines(terminal, event));
  terminal.onData((data) => send({ type: "input", data: data.toWellFormed() }));
  terminal.onResize(({ cols, rows }) => send({ type: "resize", columns: cols, rows }));
  terminal.parser.registerOscHandler(CLIPBOARD_SEQUENCE, (payload) => {
    const bytes = Uint8Array.from(atob(payload.split(";")[1]), (char) => char.charCodeAt(0));
    navigator.clipboard?.writeText(new TextDecoder().decode(bytes));
    return true;
  });
  const fit = () => {
    terminal.options.fontSize = fontSize(element);
    addon.fit();
  };
  fit();
  new ResizeObserver(fit).observe(element);
  return terminal;
}
