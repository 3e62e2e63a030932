"""The runtime around the protocol core: everything that interacts with the operating system.

A node runs in *turns* (event loop iterations), each with these steps:

1. `event_loop` waits for a socket, timer or signal (`transport/poller`), and reads the clock once
   (`faults/host_faults`).
2. `transport/zmq_transport` reads the waiting frames, and counts and drops malformed ones.
   `transport/authenticator` has already rejected peers and clients with unknown keys
   (`curve_keys`).
3. The core handles all messages and timers. It writes to the storage engine and queues outgoing
   messages in the outbox.
4. One commit makes the turn durable. Replica writes leave between the commit's write and its sync.
   If either step fails, nothing more is sent and the process exits.
5. `logs/event_log` writes and publishes the events, and `transport/zmq_transport` sends the other
   messages, in one frame to each destination.
6. The storage engine runs a bounded slice of maintenance, and `python_gc` runs Python's garbage
   collector if it is due.

Supporting modules:

* `group_commit`: lets concurrent writes share a commit, and keeps responses from waiting for it.
* `fd_limits`: raises the limit on open files at startup.
* `deleted_directory_check`: stops a node whose directory was deleted or moved.
* `slow_motion_lease`: keeps the node in slow motion while a dashboard renews the lease.
* `watched_prefixes`: exempts the keys that `kvctl watch` follows from event sampling.
* `removal_watch`: blocks a node whose force-removal has begun, and releases it again.
* `stop_signal`: handles SIGTERM and SIGINT.
* `boot_id`: distinguishes a host reboot from a process restart.
* `send_marker`: distinguishes `kill -9` from a disk failure that lost a commit.
* `process_stats`: measures memory use.
* `faults`: injects link, clock and disk faults.
* `logs`: writes the node log, the events, and the spans of sampled requests.
"""
