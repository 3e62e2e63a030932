"""Where clusters are stored on disk, whatever their engine.

* `selection`: finds the home directory and its clusters, and selects the one that a command uses.
* `fixture_guard`: keeps a test that has a cluster fixture from using the everyday home.
* `guard_files`: passes that guard to a test's descendants. It loads psutil, so import it on demand.
* `directory`: the files of one cluster, which only their owner can read.
* `format_marker`: the file that locks out earlier releases and identifies a copied directory.
* `lock`: lets only one command at a time modify a cluster.
* `descriptors`: checks whether a process has a file open. It loads psutil, so import it on demand.
* `process_info`: reads a process's command line and environment. It also loads psutil.

Every client command uses this package to find its cluster, so it must import quickly. Apart from
the modules that load psutil, it depends on no process, registry or socket code.
"""

from kvctl.paths.directory import (
    DEFAULT_ENGINE,
    REMOVED_FOLDER,
    REMOVED_MARK,
    ClusterDirectory,
    make_private_directory,
    write_private_file,
)
from kvctl.paths.format_marker import MadeAt
from kvctl.paths.selection import (
    DEFAULT_CLUSTER,
    check_selection,
    choose_cluster,
    cluster_directories,
    cluster_directory,
    cluster_names,
    home_directory,
    open_cluster,
)
from kvctl_node.storage.migrations import FORMAT_VERSION

__all__ = [
    "DEFAULT_CLUSTER",
    "DEFAULT_ENGINE",
    "FORMAT_VERSION",
    "REMOVED_FOLDER",
    "REMOVED_MARK",
    "ClusterDirectory",
    "MadeAt",
    "check_selection",
    "choose_cluster",
    "cluster_directories",
    "cluster_directory",
    "cluster_names",
    "home_directory",
    "make_private_directory",
    "open_cluster",
    "write_private_file",
]
