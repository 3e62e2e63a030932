"""The table of all commands except those that start a transaction or a script.

`dispatch` adds those. They cannot be listed here, because they look up commands in this table.
"""

from typing import Final

from kvctl.extensions.gateways.redis.atomic_commands import ATOMIC_COMMANDS
from kvctl.extensions.gateways.redis.bit_commands import BIT_COMMANDS
from kvctl.extensions.gateways.redis.command_context import RedisCommand
from kvctl.extensions.gateways.redis.connection_commands import CONNECTION_COMMANDS
from kvctl.extensions.gateways.redis.data_type_commands import DATA_TYPE_COMMANDS
from kvctl.extensions.gateways.redis.expiry_commands import EXPIRY_COMMANDS
from kvctl.extensions.gateways.redis.info_command import INFO_COMMANDS
from kvctl.extensions.gateways.redis.key_commands import KEY_COMMANDS, SIBLING_COMMANDS
from kvctl.extensions.gateways.redis.multi_key_commands import MULTI_KEY_COMMANDS
from kvctl.extensions.gateways.redis.scan_commands import SCAN_COMMANDS

BASIC_COMMANDS: Final[dict[bytes, RedisCommand]] = {
    **CONNECTION_COMMANDS,
    **INFO_COMMANDS,
    **KEY_COMMANDS,
    **ATOMIC_COMMANDS,
    **BIT_COMMANDS,
    **DATA_TYPE_COMMANDS,
    **MULTI_KEY_COMMANDS,
    **EXPIRY_COMMANDS,
    **SCAN_COMMANDS,
    **SIBLING_COMMANDS,
}
