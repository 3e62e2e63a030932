"""The commands that Redis refuses while it loads its data, or after it has become a replica."""

from collections import ChainMap
from collections.abc import Callable
from typing import Any, cast

from fakeredis._commands import Signature
from fakeredis._helpers import SimpleError
from fakeredis._socket._resp import extract_command
from fakeredis.model import get_command_info, is_write_command

from kvctl.extensions.simulate.redis.fakeredis_commands import CorrectedSocket

_LOADING = "LOADING Redis is loading the dataset in memory"
_READONLY = "READONLY You can't write against a read only replica."


class RefusingSocket(CorrectedSocket):
    """A connection that replies with LOADING after a restart, or READONLY after a failover."""

    is_loading: Callable[[], bool]
    _former_scripts: dict[bytes, bytes] | None = None
    """The scripts of the former primary, if a failover has left this connection there."""

    @property
    def is_demoted(self) -> bool:
        return self._former_scripts is not None

    def demote(self) -> None:
        """Stay connected to a primary that has become a replica of the new one."""
        self._former_scripts = self._server.script_cache

    def _process_command(self, fields: list[bytes]) -> None:
        if refusal := self._refusal(fields):
            self._transaction_failed = self._queueing
            self.put_response(self._decode_result(SimpleError(refusal)))
        elif self._former_scripts is None:
            super()._process_command(fields)
        else:
            # A script that is loaded here also reaches the new primary (see `script_reloads`).
            scripts = self._server.script_cache
            self._server.script_cache = cast("Any", ChainMap(scripts, self._former_scripts))
            try:
                super()._process_command(fields)
            finally:
                self._server.script_cache = scripts

    def _refusal(self, words: list[bytes]) -> str:
        """Return the error for a command that cannot be executed now, or else ""."""
        is_loading = self.is_loading()
        if not (is_loading or self.is_demoted):
            return ""
        if is_loading and words[0] == b"WAIT":  # fakeredis 2.42.0 does not know its flags.
            return _LOADING
        if (info := get_command_info(extract_command(words)[0].encode())) is None:
            return ""
        if is_loading:
            return "" if b"loading" in info.flags else _LOADING
        return _READONLY if b"write" in info.flags else ""

    def _wait(self, replicas: int, timeout_ms: int) -> int:
        if self.is_demoted:
            raise SimpleError("ERR WAIT cannot be used with replica instances.")
        return super()._wait(replicas, timeout_ms)

    def _run_command(self, func: Any, sig: Signature, args: list[Any], from_script: bool) -> Any:
        if from_script and self.is_demoted and is_write_command(sig.name.encode()):
            return SimpleError(_READONLY)
        return super()._run_command(func, sig, args, from_script)
