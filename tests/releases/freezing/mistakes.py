"""Puts refused transactions into the blocks of a story.

A receipt has the code of the first check that fails, and its block has a hash of it. So a chain
holds a rule's codes, and the order of its checks, only as far as somebody has run into them.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import fields, is_dataclass, replace
from enum import Enum

from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.node.chain.candidate import build_candidate
from p2p_aios.types.receipt import Receipt
from p2p_aios.types.transaction import check_transaction
from tests.releases.freezing.stage import KEYS, ScriptedStage

TRIALS_MAX = 40
"""So many actions of one class are varied."""
MISTAKES_MAX = 6
"""In one block, so that the actions of the story fit, too."""


class MistakenStage(ScriptedStage):
    """Tries each action from another sender, with one wrong value, and again afterwards. What fails
    with a new code goes into the block first. It changes only a nonce and a balance."""

    def __init__(self, chain, blobs) -> None:
        super().__init__(chain, blobs)
        self._trials, self._known, self._latest = Counter(), set(), {}

    async def include(self, signed: Sequence[tuple], fee: int | None) -> Sequence[Receipt]:
        mistakes = []
        for sender, action in self._attempts(signed):
            code = self._try(sender, action)
            if code not in (None, "ok") and (type(action), code) not in self._known:
                self._known.add((type(action), code))
                mistakes.append((sender, action, None))
            if len(mistakes) == MISTAKES_MAX:
                break
        self._latest |= {type(pair[1]): (self.chain.tip.height, pair) for pair in signed}
        receipts = await self._finalize(self._sign(mistakes + [(*pair, fee) for pair in signed]))
        assert all(receipt.code != "ok" for receipt in receipts[: len(mistakes)])
        return receipts[len(mistakes) :]

    def _attempts(self, signed: Sequence[tuple]) -> Iterator[tuple]:
        for kind, (sender, action) in {type(pair[1]): pair for pair in signed}.items():
            self._trials[kind] += 1
            if self._trials[kind] <= TRIALS_MAX:
                yield KEYS["stranger"], action
                yield from ((sender, wrong) for wrong in _vary(action))
        for height, pair in self._latest.values():
            if self.chain.tip.height - height in (1, 4, 64):
                yield pair

    def _try(self, sender, action) -> str | None:
        """Its code in the next block. None if no block can have it."""
        chain = self.chain
        try:
            (signed,) = self._sign([(sender, action, None)])
            transaction = check_transaction(signed.raw, chain.chain_id, RULEBOOK.vocabulary)
        except Invalid:
            return None
        with chain.store.snapshot() as snapshot:
            before = chain.pre_state(chain.ancestry(chain.tip.hash), snapshot)
            candidate, _ = build_candidate(before, self._next_slot(), [transaction], 2**60)
        return next((receipt.code for receipt in candidate.execution.receipts), None)


def _vary(value) -> Iterator:
    """Values that differ from this one in one place."""
    if is_dataclass(value):
        for name in (field.name for field in fields(value)):
            yield from (replace(value, **{name: wrong}) for wrong in _vary(getattr(value, name)))
    elif isinstance(value, Enum):
        yield from (member for member in type(value) if member is not value)
    elif type(value) is int:
        yield from (0, value + 1, 2**20, 2**60)
    elif isinstance(value, bytes):
        yield from (bytes(len(value)), value[:-1])
    elif isinstance(value, str):
        yield from ("other", "No Name")
    elif isinstance(value, tuple) and value:
        yield from (value[1:], value * 2)
        yield from ((*value[:-1], wrong) for wrong in _vary(value[-1]))
