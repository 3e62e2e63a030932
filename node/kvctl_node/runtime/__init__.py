"""The process around the protocol core: everything that touches the operating system.

One turn of a node, and the file of each step:

1. `event_loop` waits for a socket, a timer or a signal (`sockets/socket_poll`), and reads the
   clock once (`machine`).
2. `sockets/zmq_transport` reads every waiting frame. `sockets/authenticator` has already refused
   peers and clients without a known key (`security`). Malformed frames are counted and dropped.
3. The core handles all messages and timers. It changes the storage engine, and puts what it wants
   to send into the outbox.
4. One commit makes the turn durable. If it fails, nothing is sent and the process ends.
5. `logs/event_log` writes and publishes the events, and `sockets/zmq_transport` sends one frame to
   each destination.
6. The storage engine gets a bounded time for its housekeeping. `garbage_schedule` collects
   garbage between turns.

Around the loop: `open_files` raises the limit of open files at the start. `directory_watch` ends a
node whose directory was removed or moved. `stop_signal` is SIGTERM. `boot_id` tells a restarted
machine from a restarted process, and `process_stats` measures memory. `faults` of links are
injected on purpose; `machine` has those of the clock and the disk. `logs/span_file` takes what was
done for a sample of all requests, if that is configured.
"""
