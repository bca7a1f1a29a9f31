"""One table of a contributor as tasks use it: its rows, its privacy account and its trainer."""

import hashlib
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import trio

from compute.contributor.approval.request import UsedData
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import OwnRows, open_rows, reading_quietly
from compute.contributor.outbox import storing
from compute.contributor.refusals import NEUTRAL, refusal_for
from compute.models.local_data import LocalData
from compute.privacy.accounts import DataNames
from compute.privacy.budget import MEANINGFUL_MAX, PrivacyBudget, PrivacyCharge
from compute.privacy.consent import Consent
from compute.training.trainer import RowSource, Trainer
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.privacy import UNBOUNDED
from p2p_aios.units import Hash

BUDGET: Final = "privacy.json"
"""File in a worker's folder, in which earlier releases have counted its updates."""

T = TypeVar("T")

log = logging.getLogger(__name__)


class TrainingTable:
    """Only one thread at a time may use it."""

    def __init__(self, name: str, consent: Consent, accounts: Path, folder: Path) -> None:
        self.name, self._consent, self._folder = name, consent, folder
        self.budget = PrivacyBudget(accounts, consent.epsilon_max, consent.delta)
        self.trainer = Trainer(None, consent, self.budget)
        self.unread: DataOrigin | None = None
        """Where the rows are, until a task needs them."""
        self._rows: LocalData | RowSource | None = None
        self._last_work: Hash | None = None

    def receive(self, data: LocalData | RowSource) -> None:
        """Raises as `PrivacyBudget.belong_to`."""
        self.budget.belong_to(_names_of(data), self._folder / BUDGET)
        self.trainer.receive(data)
        self._rows, self.unread = data, None

    def read(self, reader: KeyPair) -> None:
        """Raises as `reading_quietly`, `Consent.check_rows` and `receive`."""
        if self.unread is not None:
            with reading_quietly(self.unread):
                rows = trio.run(partial(open_rows, is_strict=True), self.unread, reader)
            self._consent.check_rows(rows.count)
            with storing():
                self.receive(rows)

    def used(self, features: bytes | None) -> UsedData:
        """Of the rows as they were read last, also within the `work` of `use_rows`.

        Raises Unavailable(`data_awaited`), and as `OwnRows.list_columns`.
        """
        if (rows := self._rows) is None:
            raise Unavailable("data_awaited", "the contributor has not read its data yet")
        if isinstance(rows, OwnRows):
            return UsedData(self.name, rows.version, tuple(rows.list_columns(features)), rows.count)
        x = (rows if isinstance(rows, LocalData) else rows.plain()).x
        return UsedData(self.name, sha256(x.tobytes()), ("y", "x"), len(x))

    def check_private(self, task: SubmitTask | None) -> None:
        """task: as for `Consent.accepts_terms`. A privacy budget gives an ε to every training.

        Raises Invalid: `task_not_private`, `unknown_partner`. Raises Unavailable(`data_awaited`).
        """
        if self._consent.accepts_terms(task) or self.budget.limit is not None:
            return
        if self._rows is None:  # The data may bring a budget along.
            raise Unavailable("data_awaited", "the contributor has not read its data yet")
        if task is not None and task.masking is not None:
            raise Invalid(
                "unknown_partner",
                "the submitter could hold all other masks, and read the update; to take part, name "
                "the other sites with --partner, or trust them with --any-partner",
            )
        raise Invalid(
            "task_not_private",
            f"the update would be public, without masks or an ε of at most {MEANINGFUL_MAX}; to "
            "take part, join with a privacy budget (--epsilon), or agree with --protection noise",
        )

    def use_rows(
        self,
        id: Hash,
        work: Callable[[], T],
        note: Callable[[int], None],
        stand_in: Callable[[], T] | None = None,
    ) -> tuple[T, PrivacyCharge | None]:
        """Train on the data as it is now. The charge is due before the result leaves.

        That a training has failed tells something about its result. So a failure is charged here,
        unless `stand_in` gives a result in its place. id: of the task or job. note: writes the cost
        to the site's log.

        Raises as `work`, `OwnRows.read_again`, `Consent.check_rows` and `storing`.
        """
        self.read_again(id)
        with self.budget.deferring() as costs:
            try:
                result = work()
            except Unavailable, Corrupt:
                raise
            except Exception as fault:  # boundary: the code of a model may raise anything
                if not costs or refusal_for(fault) != NEUTRAL:
                    raise
                if stand_in is None:
                    note(sum(costs))
                    with storing():
                        self.budget.pay(self.budget.charge_of(*costs))
                    if isinstance(fault, Invalid):
                        raise
                    # Only an Invalid gets no second try, which would be charged again.
                    why = f"the training failed: {type(fault).__name__}"
                    raise Invalid("job_failed", why) from fault
                log.warning("task %s gets an update of zeros, because of %s", id.hex()[:16], fault)
                result = stand_in()
        note(sum(costs) or UNBOUNDED)
        return result, self.budget.charge_of(*costs) if costs else None

    def read_again(self, id: Hash | None = None) -> None:
        if not isinstance(self._rows, OwnRows):
            return
        rows = self._rows.read_again(is_thorough=id not in (None, self._last_work))
        if rows is not self._rows:
            self._consent.check_rows(rows.count)
            with storing():
                self.budget.rename(rows.names)
            log.info("the data has changed, and was read again: %d rows", rows.count)
            self._rows = rows
            self.trainer.receive(rows)
        self._last_work = id or self._last_work


def _names_of(data: LocalData | RowSource) -> DataNames:
    if not isinstance(data, LocalData):
        return data.names
    return frozenset({f"arrays:{hashlib.sha256(data.x.tobytes()).hexdigest()}"})
