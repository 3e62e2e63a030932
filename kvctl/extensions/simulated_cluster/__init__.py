"""The deterministic cluster simulator, used by the lab, `kvctl.simulate` and the tests.

It runs real `Node` objects in one process. Nothing waits for real time, and the same seed always
produces the same run. Suggested reading order:

1. `clock`: a discrete-event scheduler.
2. `network`: links that can delay, duplicate, reorder or drop messages.
3. `memory_storage`: an in-memory disk on which only committed data survives a crash.
4. `hosts`: hosts that run nodes turn by turn, and can crash, pause and restart.
5. `cluster`: a cluster with helpers for sending requests and injecting one fault at a time.
6. `client`: a pipelined client for benchmarks and scans.
7. `driver`: runs blocking code, including the real client. `tasks` schedules that code, and
   `client_links` carries its requests. The lab imports none of them, because tasks need threads.
"""
