"""The node's sockets: frames in, messages out.

* `zmq_transport`: all sockets of a node.
* `peer_links`: the connections to all peers, new members included.
* `curve_sockets`, `authenticator`: encrypted sockets, and who may connect to them.
* `traffic`: takes in what waits at a socket, and makes frames of messages, within bounds; counts
  what went through, and what did not.
* `socket_poll`: waits for many sockets with one system call, in clients, too.
"""
