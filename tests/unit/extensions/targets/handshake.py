"""A TLS handshake in memory, which shows what a client context trusts and presents."""

import ssl
from contextlib import suppress
from pathlib import Path


def shake_hands(client: ssl.SSLContext, certificates: Path, host: str = "127.0.0.1") -> bool:
    """Return whether the client presented a certificate. Raise `SSLError` if it refuses."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificates / "server.pem", certificates / "server.key")
    server.load_verify_locations(certificates / "ca.pem")
    server.verify_mode = ssl.CERT_OPTIONAL
    requests, responses = ssl.MemoryBIO(), ssl.MemoryBIO()
    client_end = client.wrap_bio(responses, requests, server_hostname=host)
    server_end = server.wrap_bio(requests, responses, server_side=True)
    for end in (client_end, server_end) * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return bool(server_end.getpeercert())
