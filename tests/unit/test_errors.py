"""Tests that error kinds and exit codes, which are a public interface, match the documentation."""

import kvctl_node.errors
from kvctl import errors
from kvctl.errors import exit_code_of
from kvctl_node.errors import StoreError

KINDS = """
StoreError              error           74
UnavailableError        unavailable     3
OverloadedError         overloaded      3
IndeterminateError      indeterminate   4
InvalidRequestError     usage           2
TooLargeError           too_large       2
WrongContextError       wrong_context   2
WrongTypeError          wrong_type      2
IntegerOverflowError    integer_overflow 2
ConditionFailedError    condition_failed 1
ConfigError             config          2
OpenFilesError          open_files      5
ProtocolError           protocol        74
StorageError            storage         74
StorageFullError        disk_full       74
CorruptRecordError      corrupt         74
DataDirectoryError      data_directory  74
DataFormatError         data_format     74
DirectoryGoneError      directory_gone  74
KvctlError              error           74
ClusterNotFoundError    no_such_cluster 5
CopiedClusterError      copied_cluster  5
ClusterUnreachableError unreachable     5
NodeStartError          node_start      5
RunningElsewhereError   running_elsewhere 5
PortTakenError          port_taken      5
LockedError             locked          124
WaitTimeoutError        timeout         124
ContradictionError      contradiction   2
TakenBackError          taken_back      1
NameTakenError          name_taken      2
LastCopyError           contradiction   2
AlreadyRunningError     already_running 2
WrongEngineError        wrong_engine    2
ConflictError           conflict        6
BatchError              indeterminate   4
UndecidedError          undecided       7
RefutedError            refuted         1
MissedChangesError      missed_changes  1
SimulationError         simulation      74
HomeError               home            5
OutputError             output          74
NewerFormatError        newer_format    5
"""


def test_every_error_has_its_documented_kind_and_exit_code() -> None:
    definitions = {**vars(kvctl_node.errors), **vars(errors)}
    actual = {
        name: (cls.kind, str(exit_code_of(cls.__new__(cls)).value))
        for name, cls in definitions.items()
        if isinstance(cls, type) and issubclass(cls, StoreError)
    }
    assert actual == {
        name: tuple(expected) for name, *expected in map(str.split, KINDS.split("\n")[1:-1])
    }
    assert (exit_code_of(KeyboardInterrupt()), exit_code_of(ValueError("x"))) == (130, 74)
