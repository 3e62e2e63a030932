"""Redirection of a built-in function in place, so that every reference to it is affected.

Replacing `time.monotonic` in its module misses the references that were taken earlier, such as a
cache's timer or a model's default factory, and those inside an extension cannot even be found.
time-machine solves this only for the wall clock.

CPython calls a built-in function as `m_ml->ml_meth(m_self, arguments)`. A hook makes itself the
function's `m_self`, and sets `ml_meth` to the C API function that calls its first argument.
"""

import ctypes
import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import BuiltinFunctionType, ModuleType
from typing import Any

from kvctl.errors import SimulationError

__tracebackhide__ = True

_CALLERS = {
    0x01: "PyObject_CallObject",  # METH_VARARGS
    0x04: "PyObject_CallObject",  # METH_NOARGS
    0x08: "PyObject_CallOneArg",  # METH_O
}
"""The C API function that matches each calling convention."""
_new_function = ctypes.PYFUNCTYPE(
    ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.py_object
)(("PyCFunction_NewEx", ctypes.pythonapi))


class _MethodDef(ctypes.Structure):
    _fields_ = (
        ("ml_name", ctypes.c_char_p),
        ("ml_meth", ctypes.c_void_p),
        ("ml_flags", ctypes.c_int),
        ("ml_doc", ctypes.c_char_p),
    )


def find_builtin(module: ModuleType, name: str) -> BuiltinFunctionType:
    """Return a function of a C module, even if a mock has taken its place."""

    def matches(value: object) -> bool:
        return type(value) is BuiltinFunctionType and value.__name__ == name

    function: BuiltinFunctionType = getattr(module, name)
    return function if matches(function) else next(filter(matches, gc.get_referrers(module)))


class BuiltinHook(ModuleType):
    """A hook on one function. It poses as the module, so that the function can still be pickled."""

    def __init__(self, module: ModuleType, name: str, handler: Callable[..., Any]) -> None:
        """`handler` receives the original function and its arguments. A hook is never freed."""
        super().__init__(module.__name__)
        self._function, self._handler = find_builtin(module, name), handler
        address = id(self._function) + object.__basicsize__
        self._fields: Any = (ctypes.c_size_t * 2).from_address(address)
        m_ml, m_self = self._fields
        if m_self != id(module) or _MethodDef.from_address(m_ml).ml_flags not in _CALLERS:
            raise SimulationError(
                f"`{module.__name__}.{name}` cannot be simulated on this version of Python",
                hint="upgrade kvctl, or use an earlier version of CPython",
            )
        self._original = _new_function(m_ml, module, module.__name__)
        self._definition = _MethodDef.from_buffer_copy(_MethodDef.from_address(m_ml))
        caller = ctypes.pythonapi[_CALLERS[self._definition.ml_flags]]
        self._definition.ml_meth = ctypes.cast(caller, ctypes.c_void_p)
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self))  # `m_self` is a strong reference.

    def __call__(self, *arguments: Any) -> Any:
        return self._handler(self._original, *arguments)

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Redirect the function. Both fields change at once, because other threads may call it."""
        before = self._fields[:]
        try:
            self._fields[:] = [ctypes.addressof(self._definition), id(self)]
            yield
        finally:
            self._fields[:] = before
