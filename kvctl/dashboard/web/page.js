// Makes the terminal of textual-serve's page behave like the rest of the browser.
(() => {
  const terminal = document.getElementById("terminal");
  const hasEnded = () => document.body.classList.contains("-closed");

  // The tab keeps its ID across a reload, so that it receives the outcome of its own work. The ID
  // is stored only between two pages, because a duplicated tab would inherit it.
  const tab = sessionStorage.getItem("tab") ?? crypto.randomUUID();
  sessionStorage.removeItem("tab");
  addEventListener("pagehide", () => sessionStorage.setItem("tab", tab));
  terminal.dataset.sessionWebsocketUrl += `/${tab}`;

  // Shrink the font until 80 letters of 0.6 em fit on a narrow screen, such as a phone's.
  terminal.dataset.fontSize = Math.min(terminal.dataset.fontSize, Math.floor(innerWidth / 48));

  // The terminal has the keyboard from its first output until the session ends.
  const moveFocus = () => {
    if (hasEnded()) {
      document.querySelector(".closed-dialog button").focus();
    } else if (document.body.classList.contains("-first-byte")) {
      terminal.querySelector("textarea").focus();
    }
  };
  new MutationObserver(moveFocus).observe(document.body, { attributeFilter: ["class"] });
  addEventListener("click", moveFocus);

  // A session ends after a quit, or with its server. The Restart button needs the same server,
  // because a new one has another token.
  const { restartCommand } = document.currentScript.dataset;
  const restartButton = document.querySelector(".closed-dialog button");
  const checkServer = async () => {
    const isServing = await fetch(location.href).then(
      (response) => response.status !== 403,
      () => false,
    );
    if (!isServing) {
      const message = document.querySelector(".closed-dialog .message");
      message.style = "white-space: pre-wrap; padding: 16px";
      message.textContent =
        "The dashboard's server has stopped.\nStart it again, and open the new URL that it prints." +
        `\n\n${restartCommand}`;
      restartButton.style.display = "none";
    }
    return isServing;
  };
  restartButton.onclick = async () => (await checkServer()) && location.reload();
  new MutationObserver(() => hasEnded() && checkServer()).observe(document.body, {
    attributeFilter: ["class"],
  });

  // Enter text in place of a key that the terminal would get wrong.
  const replaceKey = (event, text) => {
    event.stopPropagation();
    event.preventDefault();
    const field = terminal.querySelector("textarea");
    field.dispatchEvent(new KeyboardEvent("keyup")); // It ignores input while another key is down.
    field.dispatchEvent(new InputEvent("input", { inputType: "insertText", data: text }));
  };

  // Each key acts either in the browser or in the dashboard, but never in both.
  const browserKeys = ["F5", "F11", "F12"];
  const browserLetters = ["l", "r", "v"];
  const onKey = (event) => {
    // The key code names the Latin letter on any keyboard layout.
    const letter = String.fromCharCode(event.keyCode).toLowerCase();
    if (browserKeys.includes(event.key) || (event.ctrlKey && browserLetters.includes(letter))) {
      event.stopPropagation(); // The terminal would cancel it.
    } else if (event.key?.codePointAt(0) > 0xffff && !event.isComposing) {
      // The terminal sends half of the surrogate pair, which ends the session.
      replaceKey(event, event.key);
    } else if ((event.ctrlKey && letter === "d") || (event.altKey && /^Arrow/.test(event.key))) {
      event.preventDefault();
    }
  };
  addEventListener("keydown", (event) => hasEnded() || onKey(event), { capture: true });

  // The terminal would drop the line breaks of text that is inserted in one piece, as by dictation.
  terminal.addEventListener("beforeinput", (event) => {
    if (event.inputType === "insertText" && /[\r\n]/.test(event.data)) {
      event.preventDefault();
      const clipboardData = new DataTransfer();
      clipboardData.setData("text/plain", event.data);
      event.target.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
    }
  });

  // A right-click opens the dashboard's menu. With Shift, it opens the browser's.
  terminal.addEventListener("contextmenu", (event) => event.shiftKey || event.preventDefault());
})();
