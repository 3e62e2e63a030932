"""One execution of a test under one schedule.

* `run`: its state, and that of its threads.
* `process`: the threads of one function, which pause and crash together.
* `steps`: the requests and sleeps at which faults strike.
* `execution`: the loop that runs the test, within its limits.
"""
