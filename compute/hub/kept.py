"""What a hub remembers for its callers: receipts, and OpenAI's responses with their turns.

All of it is in memory, and nothing can be listed. A call is found by its random id. Only a caller
with a secret finds one by its input, because others could guess inputs to learn what was asked.
"""

import marshal
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from compute.answers.skills import Json
from p2p_aios.errors import Invalid

KEPT_BYTES_MAX: Final = 64 << 20
SHARE_BYTES_MAX: Final = 32 << 20
SHARES_MAX: Final = 1024
KEPT_S_MAX: Final = 3600
OWN_KEY_CHARS_MIN: Final = 32
OWN_KEY_LETTERS_MIN: Final = 8
"""Different ones. Both keep out the placeholders that many callers share, such as `sk-xxx…`."""
SWEEP_S: Final = 60
_OVERHEAD_BYTES: Final = 512
"""What Python needs for an entry, and for each of its names."""


@dataclass(frozen=True, slots=True)
class HubCaller:
    secret: bytes | None = field(default=None, repr=False)
    """The hash of its API key, or of a key of its own choice."""
    share: str = ""
    """Whose room its entries take: that of a key, a payer or an address."""


@dataclass(frozen=True, slots=True, eq=False)
class _KeptEntry:
    names: tuple[tuple[bytes | None, str], ...]
    content: bytes
    until_s: float

    @property
    def size(self) -> int:
        return len(self.content) + _OVERHEAD_BYTES * (1 + len(self.names))


class KeptAnswers:
    """When it is full, the share that holds the most loses its oldest entry."""

    def __init__(self) -> None:
        self._shares: dict[str, deque[_KeptEntry]] = {}
        """The one that has been idle longest comes first."""
        self._named: dict[tuple[bytes | None, str], _KeptEntry] = {}
        self._sizes: Counter[str] = Counter()
        self.size = 0

    def keep(self, caller: HubCaller, names: Sequence[str], value: Any) -> None:
        """value: JSON. A name that is in use now stands for this one."""
        own, share = tuple((caller.secret, name) for name in names), caller.share
        content = marshal.dumps(value)  # for vectors, much faster and smaller than JSON
        entry = _KeptEntry(own, content, trio.current_time() + KEPT_S_MAX)
        self._shares[share] = self._shares.pop(share, deque())
        self._shares[share].append(entry)
        self._named |= dict.fromkeys(own, entry)
        self._sizes[share] += entry.size
        self.size += entry.size
        while self._sizes[share] > SHARE_BYTES_MAX:
            self._drop_oldest(share)
        while len(self._shares) > SHARES_MAX:
            self._drop_oldest(next(iter(self._shares)))
        while self.size > KEPT_BYTES_MAX:
            self._drop_oldest(self._sizes.most_common(1)[0][0])

    def find(self, caller: HubCaller, name: str) -> Any:
        """None if it was never there, has gone, or is another's."""
        entry = self._named.get((caller.secret, name))
        return (
            marshal.loads(entry.content) if entry and trio.current_time() < entry.until_s else None
        )

    def keep_receipts(self, caller: HubCaller, id: str, receipts: Sequence[Json]) -> None:
        # The count is dropped first, so a call is found whole or not at all.
        self.keep(caller, [f"call {id}"], len(receipts))
        for index, receipt in enumerate(receipts):
            asked = "input {name} {skill} {input}".format_map(receipt["claim"])
            by_question = [asked] if caller.secret else []
            self.keep(caller, [f"receipt {id} {index}", *by_question], receipt)

    def receipts_of(self, caller: HubCaller, id: str) -> Iterator[Json]:
        """Raises Invalid(`receipt_not_kept`)."""
        count = self._require(caller, f"call {id}")
        return (self._require(caller, f"receipt {id} {index}") for index in range(count))

    def receipt_for(self, caller: HubCaller, agent: str, skill: str, input: bytes) -> Json:
        """The newest one whose input has this hash. Raises Invalid(`receipt_not_kept`)."""
        if caller.secret is None:
            why = (
                "to find receipts by their input, send an API key with all calls; if the hub gives "
                f"you none, choose {OWN_KEY_CHARS_MIN} or more random characters"
            )
            raise Invalid("receipt_not_kept", why)
        return dict(self._require(caller, f"input {agent} {skill} {input.hex()}"))

    async def run(self) -> None:
        """Frees what has expired, also in a hub that nobody calls."""
        while True:
            await trio.sleep(SWEEP_S)
            for share, entries in list(self._shares.items()):
                while entries and entries[0].until_s <= trio.current_time():
                    self._drop_oldest(share)

    def _require(self, caller: HubCaller, name: str) -> Any:
        if (value := self.find(caller, name)) is None:
            why = "the hub has no such receipt for your key; it keeps one for an hour at most"
            raise Invalid("receipt_not_kept", why)
        return value

    def _drop_oldest(self, share: str) -> None:
        entry = self._shares[share].popleft()
        for name in entry.names:
            if self._named.get(name) is entry:
                del self._named[name]
        self._sizes[share] -= entry.size
        self.size -= entry.size
        if not self._shares[share]:
            del self._shares[share], self._sizes[share]
