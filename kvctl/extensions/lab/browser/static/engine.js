// The worker that runs the lab. Python cannot be interrupted there, so stopping it replaces it.

const PING_INTERVAL_MS = 500;
const MISSED_PINGS_MAX = 3;

// `handlers` has a function for each type of message, and `busy`, which reports a long step.
export function startEngine(handlers) {
  let worker, size, missedPings;

  function receive({ data }) {
    const message = JSON.parse(data);
    if (message.type !== "pong") return handlers[message.type](message);
    const wasBusy = engine.isBusy;
    missedPings = 0;
    if (wasBusy) handlers.busy();
  }

  const engine = {
    get isBusy() {
      return missedPings > MISSED_PINGS_MAX;
    },
    send(message) {
      if (message.type === "resize") size = message;
      worker.postMessage(JSON.stringify(message));
    },
    restart() {
      worker?.terminate();
      missedPings = null; // The worker sends its first pong once Python has started.
      worker = new Worker("worker.js", { type: "module" });
      worker.onmessage = receive;
      worker.onerror = ({ message }) =>
        handlers.failed({ message: message ?? "cannot load its scripts" });
      if (size) engine.send(size);
    },
  };

  setInterval(() => {
    if (missedPings === null) return;
    if (missedPings++ === 0) worker.postMessage("ping");
    if (engine.isBusy) handlers.busy();
  }, PING_INTERVAL_MS);
  engine.restart();
  return engine;
}
