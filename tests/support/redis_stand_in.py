"""A server in place of the real Redis, which simulated tests must not reach."""

import socket
import socketserver
import threading
from contextlib import contextmanager, suppress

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

    connections = commands = 0

    def __init__(self):
        self._accepted = []
        super().__init__(("127.0.0.1", 0), _Handler)

    def process_request(self, request, client_address):
        request.settimeout(None)  # Celery changes the default timeout of new sockets.
        self._accepted.append(request)
        super().process_request(request, client_address)

    def server_close(self):
        """Disconnect the remaining clients, so that no handler thread outlives its test."""
        for connection in self._accepted:
            with suppress(OSError):  # Its handler has already closed it.
                connection.shutdown(socket.SHUT_RDWR)
        super().server_close()

    def client(self, library=redis):
        """Return a new client. `library` can also be `redis.asyncio` or `valkey`."""
        return library.from_url("redis://{}:{}?protocol=2".format(*self.server_address))


@contextmanager
def redis_stand_in():
    with StandIn() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
