"""A server in place of the real Redis, which simulated tests must not reach."""

import socketserver
import threading
from contextlib import contextmanager

import redis
import redis.asyncio


class _Handler(socketserver.StreamRequestHandler):
    def handle(self):
        self.server.connections += 1
        for line in self.rfile:
            if line.startswith(b"*"):
                self.server.commands += 1
                self.wfile.write(b":1\r\n")


class StandIn(socketserver.ThreadingTCPServer):
    """A server that counts connections and commands, and replies 1 to each command."""

    daemon_threads = True
    connections = commands = 0

    def client(self, library=redis):
        """Return a new client. `library` can also be `redis.asyncio` or `valkey`."""
        return library.from_url("redis://{}:{}?protocol=2".format(*self.server_address))


@contextmanager
def redis_stand_in():
    with StandIn(("127.0.0.1", 0), _Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
