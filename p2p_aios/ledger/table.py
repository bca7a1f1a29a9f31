"""Tables of the state. A full key is the prefix byte of the table and the key of the record.

The prefix of a removed table is never used again.
"""

from collections.abc import Callable
from typing import Annotated, Any, Final

from p2p_aios.codec import cbor
from p2p_aios.codec.limits import Range
from p2p_aios.codec.remembering import remember_decoded
from p2p_aios.codec.trusted import passage
from p2p_aios.errors import Corrupt, Invalid, invariant
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.trie.roots import is_weighed

RECORD_BYTES_MAX: Final = 256 * 1024
"""Largest size of an encoded record. The limits of the fields keep all records well below it."""
Count = Annotated[int, Range(0, 2**64 - 1)]


@dataclass(frozen=True, slots=True, eq=False)
class Table[Record]:
    """The key prefix and the encoding of one kind of record."""

    prefix: bytes
    kind: type[Record]
    encode: Callable[[Record], bytes]
    decode: Callable[[bytes], Record]
    """Raises Corrupt(`state_corrupt`), because the node itself has written the records."""
    holds: Callable[[Record], int] | None
    """Units in a record. Each unit in circulation is in exactly one record, or in `Supply`."""
    holds_encoded: Callable[[bytes], int] | None
    """The same for an encoded record."""

    @property
    def name(self) -> str:
        """Name of the record type."""
        return self.kind.__name__


def number_key(number: int) -> bytes:
    """The key of a record that has a number."""
    return number.to_bytes(8, "big")


def table[Record](
    prefix: bytes,
    kind: type[Record],
    *,
    holds: Callable[[Record], int] | None = None,
    holds_encoded: Callable[[bytes], int] | None = None,
    remembered: int = 0,
) -> Table[Record]:
    """Define a table.

    holds_encoded: only for tables with very many changes in a block. It saves the decoding.
    remembered: how many decoded records stay in memory. This helps with records that are read much
    more often than they change: every block reads the indexes, and each transaction of a
    contributor reads its round.
    """
    invariant(
        holds is None or not is_weighed(prefix), "records of the contribution trie hold no coins"
    )
    record_kind: Any = kind
    to_plain, from_plain = passage(record_kind)
    assert to_plain is not None
    assert from_plain is not None

    def encode(record: Record) -> bytes:
        return cbor.encode(to_plain(record))

    def decode(data: bytes) -> Record:
        # No check of limits and canonical form is needed: a state root covers these bytes, and they
        # do not come from a peer. A block may read thousands of them.
        try:
            record: Record = from_plain(cbor.decode_lenient(data, RECORD_BYTES_MAX))
        except (Invalid, TypeError, ValueError, LookupError, AttributeError) as error:
            raise Corrupt("state_corrupt", f"{kind.__name__}: {error}") from None
        return record

    if holds is not None and holds_encoded is None:
        count = holds  # mypy forgets that it is not None

        def holds_encoded(data: bytes) -> int:
            return count(decode(data))

    return Table(
        prefix,
        kind,
        encode,
        remember_decoded(decode, remembered) if remembered else decode,
        holds,
        holds_encoded,
    )
