"""The node's ZeroMQ transport, which converts between frames and messages.

* `zmq_transport`: owns all of a node's sockets.
* `peer_links`: maintains the outgoing connection to each peer, including new members.
* `client_links`: applies injected faults to the requests and replies of clients.
* `curve_sockets`: creates, binds and connects authenticated sockets with bounded queues.
* `unix_sockets`: finds the Unix socket that substitutes for a TCP endpoint. The client uses it too.
* `unix_listeners`: creates, restores and removes the node's own Unix sockets.
* `authenticator`: checks the key of each incoming connection.
* `frame_io`: reads and builds frames within size limits, and counts traffic and drops.
* `poller`: waits on many sockets with one system call. The client uses it too.
"""
