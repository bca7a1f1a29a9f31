"""Who stores a blob, as the chain says: the parts of a file (`ledger.storage`), and what a
contributor has made.

The chain leads from the CID of a map to the providers of the file. Fragments are only in the map.
So this module remembers the maps that the node has read last.

A node is connected to few others, so each provider's offer names the address of its node. That
needs no proof, because it reserves nothing: if several addresses are named for one peer id, a
reader tries them all.
"""

from collections.abc import Collection
from contextlib import suppress
from typing import Final

from p2p_aios.codec.cid import digest_of, is_fragment
from p2p_aios.errors import Invalid
from p2p_aios.ledger.lookup import read_validator
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.storage.records import DEALS, FILE_DEALS, FILES, PROVIDERS, Deal, file_key
from p2p_aios.network.identity import PeerAddress, parse_address
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.types.possession import FRAGMENT_LEAVES
from p2p_aios.types.storage import DEAL_MAP_BYTES_MAX, DealId, map_bytes_max
from p2p_aios.units import Address, Cid, Hash

MAPS_BYTES_MAX: Final = 2 * DEAL_MAP_BYTES_MAX
"""Largest total size of the remembered maps."""
HOMES_MAX: Final = 4096
"""Largest number of contributors' blobs whose home is remembered."""
HOLDERS_ASKED: Final = 8
"""So many providers of each deal are asked for the map of a file. One is enough."""
_ROOT_HEAD: Final = b"\x58\x20"
"""CBOR before each root: a string of 32 bytes."""
_OWNER_HEAD: Final = b"\x54"
"""CBOR before the address of the owner, at the end of a map: a string of 20 bytes."""
_ROOT_BYTES: Final = len(_ROOT_HEAD) + 32


class Holders:
    """Finds the peers that should have a blob."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self._maps: dict[Cid, bytes] = {}
        """Encoded, the last one used at the end."""
        self._homes: dict[Cid, Address] = {}
        """Validators whose contributors have made these blobs."""

    def expect(self, cid: Cid, home: Address) -> None:
        """Note that the node of a validator has a blob, because its contributor has made it."""
        self._homes[cid] = home
        if len(self._homes) > HOMES_MAX:
            del self._homes[next(iter(self._homes))]

    def find(self, cid: Cid, providers: Collection[Address] = ()) -> dict[bytes, set[PeerAddress]]:
        """The providers by peer id, with the addresses that the chain knows.

        A provider can name the peer id of another one. So all addresses count, and the handshake
        shows which one is right.

        providers: those that should have the blob, if the caller knows them from a deal. Otherwise
        the chain tells it. Empty if the chain or this node does not know the file.
        """
        with self._chain.state() as reader:
            known = providers or self._providers(reader, cid)
            found = [_locate(reader, each) for each in known]
        addresses: dict[bytes, set[PeerAddress]] = {peer: set() for peer, _ in found if peer}
        for peer, address in found:
            if address is not None:
                addresses[peer].add(address)
        return addresses

    def node_of(self, home: Address) -> bytes:
        """Peer id of a validator's node. Empty if the chain does not know it."""
        with self._chain.state() as reader:
            return _locate(reader, home)[0]

    def map_limit(self, cid: Cid) -> int:
        """Largest size of the map of a file with a deal. 0 if it is no such map.

        Whoever wants this node to remember much must also pay for a large file.
        """
        if is_fragment(cid):
            return 0
        with self._chain.state() as reader:
            deals = _find_deals(reader, cid)
        return max(
            (
                map_bytes_max(-(-deal.leaves // FRAGMENT_LEAVES), len(deal.columns))
                for deal in deals
            ),
            default=0,
        )

    def remember(self, map: Cid, data: bytes) -> None:
        """Remember a map, and forget old ones if there are too many."""
        self._maps.pop(map, None)
        self._maps[map] = data
        while sum(len(each) for each in self._maps.values()) > MAPS_BYTES_MAX:
            del self._maps[next(iter(self._maps))]

    def _providers(self, reader: StateReader, cid: Cid) -> list[Address]:
        """A contributor may claim somebody's file as its own. So its home is not the only one."""
        home = self._homes.get(cid)
        found = [] if home is None else [home]
        if is_fragment(cid):
            return found + self._holders_of(reader, cid)
        deals = _find_deals(reader, cid)
        return found + [each for deal in deals for each in holders_of(deal)[:HOLDERS_ASKED]]

    def _holders_of(self, reader: StateReader, fragment: Cid) -> list[Address]:
        root = digest_of(fragment)
        # There may be thousands of small maps. To ask the chain about each would take too long.
        for map, data in reversed(self._maps.items()):
            deals = _find_deals(reader, map, data) if bytes(root) in data else []
            columns = [(deal, find_column(data, root, len(deal.columns))) for deal in deals]
            holders = [deal.columns[each].holder for deal, each in columns if each is not None]
            if holders:
                self._maps[map] = self._maps.pop(map)
                return [each for each in holders if each is not None]
        return []


def holders_of(deal: Deal) -> list[Address]:
    """The providers that have a column, and so the map."""
    return [column.holder for column in deal.columns if column.holder is not None]


def find_column(map: bytes, root: Hash, columns: int) -> int | None:
    """The column of a fragment. None if it is not in the map.

    map: an encoded `FragmentMap` with so many columns. Decoding a large one takes a second, but all
    its roots have the same distance.
    """
    at = map.find(_ROOT_HEAD + root)
    if at < 0:
        return None
    rows_head = {0x98: 2, 0x99: 3, 0x9A: 5}.get(map[1], 1)
    row_head = 1 if columns < 24 else 2
    row_bytes = row_head + columns * _ROOT_BYTES
    # Strangers make the maps, so the root may be anywhere.
    return min((at - 1 - rows_head - row_head) % row_bytes // _ROOT_BYTES, columns - 1)


def _locate(reader: StateReader, provider: Address) -> tuple[bytes, PeerAddress | None]:
    """Peer id and address of a provider. Empty if the chain does not know them."""
    record = State(reader).get(PROVIDERS, provider)
    if record is not None and record.offer.node:
        with suppress(Invalid):
            address = parse_address(record.offer.node)
            return address.peer, address
    validator = read_validator(reader, provider)
    return b"" if validator is None else validator.peer_id, None


def _find_deals(reader: StateReader, map: Cid, data: bytes = b"") -> list[Deal]:
    """data: the encoded map. It names the owner. So others cannot hide the deal of the owner, also
    if they have ordered the same file before."""
    state, ids = State(reader), list[DealId]()
    if data[-21:-20] == _OWNER_HEAD:
        own = state.get(FILE_DEALS, file_key(Address(data[-20:]), map))
        ids += [] if own is None else [own.deal]
    file = state.get(FILES, map)
    ids += [] if file is None else [id for id in file.deals if id not in ids]
    found = (state.get(DEALS, id) for id in ids)
    return [deal for deal in found if deal is not None]
