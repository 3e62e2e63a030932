// Makes the terminal of textual-serve's page behave like the rest of the browser.
(() => {
  const terminal = document.getElementById("terminal");

  // Shrink the font until 80 letters of 0.6 em fit on a narrow screen, such as a phone's.
  terminal.dataset.fontSize = Math.min(terminal.dataset.fontSize, Math.floor(innerWidth / 48));

  // The terminal has the keyboard from its first output until the session ends.
  const moveFocus = () => {
    const state = document.body.classList;
    if (state.contains("-closed")) {
      document.querySelector(".closed-dialog button").focus();
    } else if (state.contains("-first-byte")) {
      terminal.querySelector("textarea").focus();
    }
  };
  new MutationObserver(moveFocus).observe(document.body, { attributeFilter: ["class"] });
  addEventListener("click", moveFocus);

  // The terminal cancels each key that it receives, so keep the browser's own keys away from it.
  const keys = ["F5", "F11", "F12"];
  const keysWithControl = ["l", "r", "v"];
  addEventListener(
    "keydown",
    (event) => {
      // The key code names the Latin letter on any keyboard layout.
      const letter = String.fromCharCode(event.keyCode).toLowerCase();
      if (keys.includes(event.key) || (event.ctrlKey && keysWithControl.includes(letter))) {
        event.stopPropagation();
      }
    },
    { capture: true },
  );
})();
