"""The one way out for results that depend on rows: store, charge, and only then send.

| after a crash | the next request |
|---|---|
| before the result is stored | calculates again; nothing was charged, and nothing has left |
| before it is charged | charges the stored result |
| before it is released | finds its receipt in the account, and charges nothing |
| later | gets the same bytes |
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from compute.contributor.commitments import CommitmentStore, CommittedUpdate
from compute.privacy.budget import PrivacyBudget
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.system.refusal import reason
from p2p_aios.types.learning import Round, TaskId
from p2p_aios.units import Cid

UNSENT: Final = "unsent"
"""Folder in a worker's folder, for results that may not have been charged."""
_RELEASING: Final = threading.Lock()


class ResultOutbox:
    """Only what `release` returns, or `released` has, may leave."""

    def __init__(self, folder: Path, name: str, budget: PrivacyBudget) -> None:
        """name: of the folder for released results, in the worker's `folder`."""
        self.released = CommitmentStore(folder / name)
        self._unsent = CommitmentStore(folder / UNSENT)
        self._budget = budget

    def save(self, result: CommittedUpdate) -> None:
        """Raises as `storing`."""
        with storing():
            self._unsent.save(result)

    def find(self, task: TaskId, round: Round, base: Cid) -> CommittedUpdate | None:
        # In this order, because another thread may release it meanwhile.
        return self._unsent.find(task, round, base) or self.released.find(task, round, base)

    def release(self, result: CommittedUpdate) -> CommittedUpdate:
        """For a saved result. Raises as `PrivacyBudget.check` and `storing`."""
        with _RELEASING, storing():
            if (released := self.released.find(*result.place)) is not None:
                return released
            if result.charge is not None:
                self._budget.pay(result.charge, sha256(result.salt + result.update)[:16].hex())
            self.released.take(self._unsent, result)
        return result


@contextmanager
def storing() -> Iterator[None]:
    """Raises Invalid(`folder_unwritable`) for a disk that fails."""
    try:
        yield
    except OSError as error:
        raise Invalid(
            "folder_unwritable",
            f"cannot write the contributor's folder or its privacy accounts: {reason(error)}",
        ) from None
