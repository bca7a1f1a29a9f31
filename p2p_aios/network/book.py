"""The address book: where other nodes of this chain can be found.

It has two parts, like the address manager of Bitcoin Core. An address is *reached* if this node has
connected to it, and the peer there has proved its id and named this chain. All others are *heard*.

- Nothing that is heard can displace what was reached. A reached address gives way only to another
  reached one, and only if it has stopped answering, or if the new one is a known peer.
- Each source has its own part of the heard addresses. A flood displaces its own earlier addresses.
- One network can fill only a few of the reached places, however many peer ids it has.

The caller passes time and chance. `BookFile` keeps the book on disk.
"""

import json
import logging
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import PeerAddress, format_peer, parse_peer, read_told
from p2p_aios.network.scopes import Scope, network_of_address
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import reason
from p2p_aios.types.request import PeerAddressText

REACHED_MAX: Final = 512
REACHED_PER_NETWORK_MAX: Final = 8
HEARD_MAX: Final = 1024
HEARD_PER_SOURCE_MAX: Final = 64
PRIVATE_MAX: Final = 256
FAILURES_MAX: Final = 3
"""After so many failures in a row, a heard address is dropped, and a reached one can give way."""
BOOK_BYTES_MAX: Final = 1 << 20

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SavedAddress:
    address: PeerAddressText
    scope: Scope
    """See `PeerAddress.scope`."""
    source: Annotated[str, Size(1, 128)] | None
    """Who has named it. None if it was reached."""


@dataclass(frozen=True, slots=True)
class SavedBook:
    """What outlasts a restart. Failures do not: the cause may have been this machine."""

    addresses: Annotated[tuple[SavedAddress, ...], Size(0, REACHED_MAX + HEARD_MAX)] = ()
    private: Annotated[tuple[Annotated[str, Size(1, 128)], ...], Size(0, PRIVATE_MAX)] = ()
    """Peer ids of those who do not want their address to be passed on."""


@dataclass(slots=True)
class _Contact:
    address: PeerAddress
    failures: int = 0
    tried_s: float = 0.0

    def is_due(self, now_s: float, pause_s_max: float) -> bool:
        pause_s = min(pause_s_max, 2.0 ** min(self.failures, 16))
        return not self.failures or now_s >= self.tried_s + pause_s


class AddressBook:
    """One reached address for each peer, and one heard address for each source and peer."""

    def __init__(self) -> None:
        self._reached: dict[bytes, _Contact] = {}
        self._heard: dict[str, dict[bytes, _Contact]] = {}
        self._private: dict[bytes, None] = {}
        self.changes = 0
        """Grows whenever `saved` may have changed."""

    def __len__(self) -> int:
        return len(self._reached) + sum(map(len, self._heard.values()))

    def hear(self, address: PeerAddress, source: str) -> None:
        """Note an address that somebody has named."""
        before = self._heard.get(source, {}).get(address.peer), self._reached.get(address.peer)
        if any(each is not None and each.address.address == address.address for each in before):
            return
        self._heard.setdefault(source, {})[address.peer] = _Contact(address)
        self.changes += 1
        is_full = len(self) - len(self._reached) > HEARD_MAX
        if is_full or len(self._heard[source]) > HEARD_PER_SOURCE_MAX:
            loudest = max(self._heard, key=lambda each: (len(self._heard[each]), each == source))
            self._drop_heard(loudest, next(iter(self._heard[loudest])))

    def reach(self, address: PeerAddress, is_known: Callable[[bytes], bool]) -> None:
        """Note an address at which this node has found its peer."""
        before = self._reached.get(address.peer)
        if before is None and not self._make_room(address, is_known):
            return
        self._reached[address.peer] = _Contact(address)
        self.changes += before is None or before.address != address
        for source, contact in list(self._heard_of(address.peer)):
            if contact.address.address == address.address:
                self._drop_heard(source, address.peer)

    def forget(self, peer: bytes) -> None:
        self.changes += self._reached.pop(peer, None) is not None
        for source, _ in list(self._heard_of(peer)):
            self._drop_heard(source, peer)

    def set_private(self, peer: bytes, is_private: bool) -> None:
        """Note whether a peer wants its address to stay secret."""
        self.changes += is_private != self.is_private(peer)
        self._private.pop(peer, None)
        if is_private:
            self._private[peer] = None
        if len(self._private) > PRIVATE_MAX:
            del self._private[next(iter(self._private))]

    def is_private(self, peer: bytes) -> bool:
        return peer in self._private

    def addresses_of(self, peer: bytes) -> list[PeerAddress]:
        """All addresses of a peer. The reached one comes first."""
        reached = [self._reached[peer]] if peer in self._reached else []
        return [each.address for each in (*reached, *(each for _, each in self._heard_of(peer)))]

    def answering(self) -> dict[bytes, PeerAddress]:
        """The reached addresses that have not failed since."""
        return {peer: each.address for peer, each in self._reached.items() if not each.failures}

    def draw(
        self,
        is_wanted: Callable[[PeerAddress], bool],
        chance: Random,
        now_s: float,
        pause_s_max: float,
    ) -> PeerAddress | None:
        """An address to try now. It counts as failed until `reach` says otherwise.

        Half of the draws are reached addresses. In the other half, all sources have equal chances.
        """

        def due(contacts: dict[bytes, _Contact]) -> list[_Contact]:
            rested = (each for each in contacts.values() if each.is_due(now_s, pause_s_max))
            return [each for each in rested if is_wanted(each.address)]

        reached = due(self._reached)
        heard = [(source, found) for source, each in self._heard.items() if (found := due(each))]
        if not reached and not heard:
            return None
        is_heard = bool(heard) and (not reached or chance.random() < 0.5)
        source, contacts = chance.choice(heard) if is_heard else (None, reached)
        contact = chance.choice(contacts)
        contact.failures, contact.tried_s = contact.failures + 1, now_s
        if source is not None and contact.failures >= FAILURES_MAX:
            self._drop_heard(source, contact.address.peer)
        return contact.address

    def saved(self) -> SavedBook:
        parts: list[tuple[str | None, dict[bytes, _Contact]]] = [(None, self._reached)]
        addresses = tuple(
            SavedAddress(each.address.address, each.address.scope, source)
            for source, contacts in (*parts, *self._heard.items())
            for each in contacts.values()
        )
        return SavedBook(addresses, tuple(map(format_peer, self._private)))

    def restore(self, saved: SavedBook) -> None:
        """Raises Invalid(`peer_id_malformed`)."""
        for each in saved.addresses:
            if (address := read_told(each.address, Scope.MACHINE)) is None:
                continue
            address = replace(address, scope=each.scope)
            if each.source is not None:
                self.hear(address, each.source)
            elif len(self._reached) < REACHED_MAX:
                self._reached[address.peer] = _Contact(address)
        for peer in saved.private:
            self.set_private(parse_peer(peer), True)

    def _make_room(self, address: PeerAddress, is_known: Callable[[bytes], bool]) -> bool:
        network = network_of_address(address.address)
        rivals: Iterable[_Contact] = self._reached.values()
        near = [each for each in rivals if network_of_address(each.address.address) == network]
        is_favoured = is_known(address.peer)
        if network is not None and len(near) >= REACHED_PER_NETWORK_MAX and not is_favoured:
            rivals = near
        elif len(self._reached) < REACHED_MAX:
            return True
        strangers = (each for each in rivals if not is_known(each.address.peer))
        worst = max(strangers, key=lambda each: each.failures, default=None)
        if worst is None or (worst.failures < FAILURES_MAX and not is_favoured):
            return False
        del self._reached[worst.address.peer]
        return True

    def _heard_of(self, peer: bytes) -> Iterator[tuple[str, _Contact]]:
        return ((source, each[peer]) for source, each in self._heard.items() if peer in each)

    def _drop_heard(self, source: str, peer: bytes) -> None:
        del self._heard[source][peer]
        if not self._heard[source]:
            del self._heard[source]
        self.changes += 1


class BookFile:
    """The book on disk. A node can do without it, so every fault is only a warning."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._written: SavedBook | None = SavedBook()
        """None after a failure."""

    def read(self) -> AddressBook:
        book = AddressBook()
        try:
            book.restore(schema.from_json(SavedBook, read_json(self._path, BOOK_BYTES_MAX)))
        except FileMissing:
            pass
        except (FileMalformed, FileUnreadable, Invalid) as fault:
            log.warning("the address book %s is damaged, and begins anew: %s", self._path, fault)
        self._written = book.saved()
        return book

    def write(self, saved: SavedBook) -> None:
        if saved == self._written:
            return
        try:
            replace_file(self._path, json.dumps(schema.to_json(saved), indent=1).encode())
            self._written = saved
        except OSError as error:
            if self._written is not None:
                log.warning("cannot write the address book %s: %s", self._path, reason(error))
            self._written = None
