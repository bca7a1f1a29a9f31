"""What a contract can do: the functions of `vm.interface`, and their prices in gas.

docs/reference/host.md describes them. Each takes its gas before it works.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.ledger.contracts import readings
from p2p_aios.ledger.contracts.context import CallContext
from p2p_aios.ledger.contracts.records import CONTRACT_VALUES, ContractValue, value_key
from p2p_aios.ledger.money.accounts import account_of
from p2p_aios.types.contracts import (
    DATA_BYTES_MAX,
    GAS_PER_BYTE,
    KEY_BYTES_MAX,
    MESSAGE_BYTES_MAX,
    ContractEmitted,
)
from p2p_aios.units import Address, Hash, PublicKey, Signature
from p2p_aios.vm.program import METHOD_NAME
from p2p_aios.vm.traps import Trapped

if TYPE_CHECKING:
    from p2p_aios.vm.engine import RunningCall

HOST_GAS: Final = 12_000
"""For each call of a host function. The other prices come on top."""
READ_GAS: Final = 30_000
WRITE_GAS: Final = 100_000
EVENT_GAS: Final = 30_000
CALL_GAS: Final = 60_000
HASH_BYTE_GAS: Final = 4
VERIFY_GAS: Final = 150_000
ABSENT: Final = -1


class ContractHost:
    """The host of one call. Arguments named `…_at` are addresses in the contract's memory."""

    def __init__(
        self,
        context: CallContext,
        call: Callable[[Address, Address, str, bytes, int], bytes],
        memory: "RunningCall",
        contract: Address,
        caller: Address,
        arguments: bytes,
        value: int,
    ) -> None:
        """call: `CallStack.call`."""
        self._context, self._call = context, call
        self._memory, self._state = memory, context.state
        self._contract, self._caller = contract, caller
        self._arguments, self._value = arguments, value
        self.result = b""
        self.has_read_value = False

    def input(self, buffer_at: int, capacity: int) -> int:
        self._charge()
        return self._offer(self._arguments, buffer_at, capacity)

    def output(self, data_at: int, size: int) -> None:
        self._charge(_kept(size))
        self.result = self._data(data_at, size)

    def fail(self, text_at: int, size: int) -> None:
        self._charge()
        text = self._memory.read(text_at, min(size, MESSAGE_BYTES_MAX))
        raise Trapped("contract_refused", text.decode(errors="ignore"))

    def caller(self, address_at: int) -> None:
        self._charge()
        self._memory.write(address_at, self._caller)

    def address(self, address_at: int) -> None:
        self._charge()
        self._memory.write(address_at, self._contract)

    def value(self) -> int:
        self._charge()
        self.has_read_value = True
        return self._value

    def height(self) -> int:
        self._charge()
        return self._context.height

    def storage_read(self, key_at: int, key_size: int, buffer_at: int, capacity: int) -> int:
        self._charge(READ_GAS)
        stored = self._state.get(CONTRACT_VALUES, self._key(key_at, key_size))
        return ABSENT if stored is None else self._offer(stored.value, buffer_at, capacity)

    def storage_write(self, key_at: int, key_size: int, data_at: int, size: int) -> None:
        self._context.require_writable()
        self._charge(WRITE_GAS + _kept(key_size) + _kept(size))
        key, data = self._key(key_at, key_size), self._data(data_at, size)
        self._state.put(CONTRACT_VALUES, key, ContractValue(data) if data else None)

    def balance(self, address_at: int) -> int:
        self._charge(READ_GAS)
        return account_of(self._state, self._address(address_at)).balance

    def transfer(self, address_at: int, amount: int) -> None:
        self._charge()
        self._context.pay(self._contract, self._address(address_at), amount)

    def emit(self, name_at: int, name_size: int, data_at: int, size: int) -> None:
        self._context.require_writable()
        self._charge(EVENT_GAS + _kept(name_size) + _kept(size))
        name, data = self._name(name_at, name_size), self._data(data_at, size)
        self._context.events.append(ContractEmitted(self._contract, name, data))

    def call(
        self,
        address_at: int,
        name_at: int,
        name_size: int,
        data_at: int,
        size: int,
        value: int,
        buffer_at: int,
        capacity: int,
    ) -> int:
        self._charge(CALL_GAS)
        callee, method = self._address(address_at), self._name(name_at, name_size)
        output = self._call(self._contract, callee, method, self._data(data_at, size), value)
        return self._offer(output, buffer_at, capacity)

    def sha256(self, data_at: int, size: int, hash_at: int) -> None:
        self._charge(HASH_BYTE_GAS * size)
        self._memory.write(hash_at, sha256(self._memory.read(data_at, size)))

    def verify(self, key_at: int, digest_at: int, signature_at: int, address_at: int) -> int:
        self._charge(VERIFY_GAS)
        read = self._memory.read
        key, signature = PublicKey(read(key_at, 33)), Signature(read(signature_at, 64))
        if not is_signed(key, Hash(read(digest_at, 32)), signature):
            return 0
        self._memory.write(address_at, address_of(key))
        return 1

    def read_task(self, id_at: int, record_at: int) -> int:
        self._charge()
        return self._give(readings.task(self._context, self._memory.read(id_at, 32)), record_at)

    def read_privacy(self, id_at: int, record_at: int) -> int:
        self._charge()
        return self._give(readings.privacy(self._context, self._memory.read(id_at, 32)), record_at)

    def read_model(self, number: int, record_at: int) -> int:
        self._charge()
        return self._give(readings.model(self._context, number), record_at)

    def read_metric(self, number: int, name_at: int, name_size: int, value_at: int) -> int:
        self._charge()
        name = self._name(name_at, name_size)
        return self._give(readings.metric(self._context, number, name), value_at)

    def read_fairness(self, number: int, standard: int, record_at: int) -> int:
        self._charge()
        return self._give(readings.fairness(self._context, number, standard), record_at)

    def read_dataset(self, id_at: int, record_at: int) -> int:
        self._charge()
        return self._give(readings.dataset(self._context, self._memory.read(id_at, 32)), record_at)

    def read_score(self, address_at: int, record_at: int) -> None:
        self._charge()
        self._give(readings.score(self._context, self._address(address_at)), record_at)

    def _charge(self, gas: int = 0) -> None:
        self._context.meter.charge(HOST_GAS + gas)

    def _data(self, pointer: int, size: int, most: int = DATA_BYTES_MAX) -> bytes:
        if size > most:
            raise Trapped("host_argument_wrong")
        return self._memory.read(pointer, size)

    def _key(self, pointer: int, size: int) -> bytes:
        return value_key(self._contract, self._data(pointer, size, KEY_BYTES_MAX))

    def _address(self, pointer: int) -> Address:
        return Address(self._memory.read(pointer, 20))

    def _name(self, pointer: int, size: int) -> str:
        name = self._data(pointer, size).decode("latin-1")
        if not METHOD_NAME.fullmatch(name):
            raise Trapped("host_argument_wrong")
        return name

    def _offer(self, data: bytes, pointer: int, capacity: int) -> int:
        """Write as much as fits. Returns the whole size."""
        self._memory.write(pointer, data[:capacity])
        return len(data)

    def _give(self, record: bytes | None, pointer: int) -> int:
        if record is None:
            return 0
        self._memory.write(pointer, record)
        return 1


def _kept(size: int) -> int:
    """Bytes that nodes keep cost as much as those of a transaction."""
    return GAS_PER_BYTE * min(size, DATA_BYTES_MAX)
