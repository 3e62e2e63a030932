"""The built-in engine's node processes, on top of `kvctl.processes`.

* `spawn`: starts processes, and reads why a node exited.
* `sizing`: sets the timing of a large cluster, and checks that it fits on this machine.
* `readiness`: waits until started nodes are serving.
* `version_skew`: keeps all nodes of a cluster on one kvctl release.
* `orphans`: handles processes whose cluster directory was deleted or moved.
* `elsewhere`: detects the nodes and sidecars in other PID namespaces.
* `foreground`: runs a cluster for the duration of a command.
* `temporary_home`: removes a home directory when the process that created it exits.
"""
