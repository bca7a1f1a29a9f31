"""What this validator has sealed, until it publishes it."""

from collections import OrderedDict
from typing import Final, Generic, TypeVar

from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.units import Hash

RESULTS_MAX: Final = 1024
"""Number of results to keep. A lost one is calculated again."""

Subject = TypeVar("Subject")
Result = TypeVar("Result")


class SealedResults(Generic[Subject, Result]):
    """Results by what they are about, in memory."""

    def __init__(self) -> None:
        self._results: OrderedDict[Subject, Result] = OrderedDict()

    def keep(self, subject: Subject, result: Result) -> None:
        self._results[subject] = result
        if len(self._results) > RESULTS_MAX:
            self._results.popitem(last=False)

    def find(self, subject: Subject) -> Result | None:
        return self._results.get(subject)


def seal_salt(key: KeyPair, chain_id: Hash, subject: bytes) -> Hash:
    """The salt of a seal. Only this validator can know it, and it is the same after a restart."""
    return signing_digest("seal-salt", chain_id, key.secret + subject)
