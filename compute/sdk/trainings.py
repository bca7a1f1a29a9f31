"""Training as a job: fits a model to the rows of a file, on workers or here.

with open_training("houses.csv", "model", FitOptions(label="price")) as training:
    quote = await training.quote(client, key)
    summary = await training.run(client, key)
"""

import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from compute.export.api import check_place
from compute.export.manifest import FIRST_TRAINING_VERSION
from compute.fitting.api import (
    PART_MS,
    FinishedFit,
    FitOptions,
    FitPlan,
    StateStore,
    finish_training,
    run_locally,
)
from compute.fitting.folder.api import (
    SavedFit,
    compare_scores,
    list_weaknesses,
    prove_trainings,
    write_training,
)
from compute.planning.training_job import plan_training
from compute.pretrained.api import OnStep, quietly
from compute.sdk.buying.cancelling import cancel_training
from compute.sdk.buying.confidential import secrecy
from compute.sdk.buying.confidential.terms import Confidentiality, PartDispute, Secrecy
from compute.sdk.buying.confidential.training import BoughtStates, ConfidentialTraining
from compute.sdk.buying.core.state import BoughtTrial
from compute.sdk.buying.journal import (
    BatchCost,
    PartEntry,
    PartJournal,
    open_part_journal,
    training_journal_place,
)
from compute.sdk.buying.limits import check_uploads
from compute.sdk.buying.offers import find_takers
from compute.sdk.buying.outcomes import goes_on, name_public
from compute.sdk.buying.prices import (
    JobTariff,
    OnOrder,
    approve_all,
    count_spent,
    require_within,
)
from compute.sdk.buying.reading import find_training, has_trainings, read_tariff, require_funds
from compute.sdk.buying.signed import count_fees, find_trials
from compute.sdk.buying.trial_prices import TrainingQuote as TrainingQuote
from compute.sdk.buying.trial_prices import (
    TrainingTerms,
    describe_narrow_draw,
    find_trainers,
    write_training_order,
)
from compute.sdk.buying.trials import TrialOrders
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.membership.queries import list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.progress import ProgressListener, ignore_progress
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.datasets.training import check_training_data
from p2p_aios.tables.s3 import is_s3, local_copy
from p2p_aios.types.trainings import TRAINING_SEATS, SubmitTraining, training_id
from p2p_aios.units import Address, Amount, Cid, Hash

__all__ = ["Confidentiality", "FitOptions", "TrainingTerms", "cancel_training", "open_training"]

_USUAL_TERMS: Final = TrainingTerms()
_BEGUN_EARLIER: Final = (
    "AIOS 0.13.1 has ordered this training, so it goes on with the rows as they were read and "
    "divided then, not by persons. For a new training, choose another --out"
)
_BEGUN_UNTYPED: Final = (
    "AIOS 0.14.0 has ordered this training, so it goes on with the columns as they were read then, "
    "without their types and time zones. For a new training, choose another --out"
)
_NOTHING: Final = Amount(0)


@dataclass(frozen=True, slots=True)
class TrainingSummary:
    """The result and the cost of a training, over all runs that it took."""

    out: str
    trials: int
    failed_trials: int
    best_trial: int
    """From 1. The next three fields are about it."""
    validation_loss: float
    scores: dict[str, str]
    """On the test rows, as the card shows them."""
    state: Cid
    """The hash of its last state, which is the same wherever it was calculated."""
    parts: int
    trainings: tuple[Hash, ...] = ()
    """The id of each trial on the chain."""
    audited_parts: int = 0
    """Those that validators have repeated, too."""
    workers: tuple[Address, ...] = ()
    struck: tuple[Address, ...] = ()
    paid: Amount = _NOTHING
    fees: Amount = _NOTHING
    warnings: tuple[str, ...] = ()
    """About the rows and the model."""
    is_confidential: bool = False
    """The next two fields are only for such a training. Its `struck` are all that have cheated."""
    checked_parts: int = 0
    """Those that the buyer has repeated."""
    disputes: tuple[PartDispute, ...] = ()


@contextmanager
def open_training(
    source: str | Path,
    out: str | Path,
    options: FitOptions,
    *,
    overwrite: bool = False,
    on_progress: OnStep = quietly,
    part_ms: int = PART_MS,
) -> Iterator["FileTraining"]:
    """Lock the output, and prepare the rows. source: a file, a dataset, or s3://BUCKET/KEY.

    part_ms: the estimated work of a part. Raises as `check_place` and `plan_training`.
    """
    if is_s3(out):
        raise Invalid("arguments_malformed", "--out must be a folder of this machine")
    check_place(Path(out), may_replace=overwrite)
    with open_part_journal(training_journal_place(out)) as journal, local_copy(source) as file:
        plan = plan_training(file, options, on_progress, part_ms)
        again = partial(plan_training, file, options, quietly, part_ms)
        earlier = {
            _BEGUN_UNTYPED: partial(again, reads_types=False),
            _BEGUN_EARLIER: partial(again, repeats=FIRST_TRAINING_VERSION),
        }
        yield FileTraining(plan, file, Path(out).resolve(), overwrite, journal, earlier)


@dataclass
class FileTraining:
    """Prepared rows and the place of their model, from `open_training`."""

    plan: FitPlan
    _source: Path
    _out: Path
    _may_overwrite: bool
    _journal: PartJournal
    _earlier_plans: Mapping[str, Callable[[], FitPlan]] = field(default_factory=dict)
    """The ways in which earlier releases have planned it, each by its note for the user."""

    def __post_init__(self) -> None:
        self.notes = list(self.plan.warnings)
        """What the user should know about the rows, the workers and the model."""
        self._trials: list[BoughtTrial] = []
        self._quoted: tuple[Hash, Address, TrainingTerms] | None = None
        self._on_disk = self._journal
        """If it has another training's states, `_journal` is a draft until `run` orders."""
        self._confidential: ConfidentialTraining | None = None
        """Set while the last quote is for a confidential training."""
        self._choices: Secrecy = None

    @property
    def has_passed(self) -> bool:
        """Whether the last part of each trial has passed."""
        if self._confidential:
            return self._confidential.has_passed
        return bool(self._trials) and all(trial.has_passed for trial in self._trials)

    def cost(self) -> BatchCost:
        """What all runs have spent, at the last look at the chain."""
        if self._confidential:
            return self._confidential.journal.cost()
        trainings = [trial.training for trial in self._trials if trial.training]
        paid = sum(training.paid for training in trainings)
        locked = sum(training.escrow for training in trainings)
        return BatchCost(Amount(paid), self._journal.cost().fees, Amount(locked))

    def run_here(self, on_progress: ProgressListener = ignore_progress) -> TrainingSummary:
        """Train on this machine, to the same bytes as `run`. It continues an earlier call."""
        states = self._out.with_name(f".{self._out.name}.states")
        store = StateStore(states)
        try:
            finished = run_locally(self.plan, store, on_progress)
        except Invalid:
            shutil.rmtree(states, ignore_errors=True)  # It would fail in the same way again.
            raise
        saved = write_training(self._out, finished, store.load, may_replace=self._may_overwrite)
        shutil.rmtree(states)
        return self._summarize(finished, saved)

    async def quote(
        self,
        client: Client,
        key: KeyPair,
        terms: TrainingTerms = _USUAL_TERMS,
        *,
        price_only: bool = False,
    ) -> TrainingQuote:
        """Check the network, and fix the price of the next `run`. It sends no rows or orders.

        Raises Invalid: `unknown_action`, `no_worker`, `base_not_accepted`, `price_too_low`,
        `training_differs`, `confidentiality_differs`; as `check_training_data` and `check_uploads`;
        and unless `price_only`, which fixes nothing, `max_cost_exceeded` and `funds_insufficient`.
        """
        self._quoted, self._choices = None, terms.confidential
        (chain, _), tariff = await client.chain(), await read_tariff(client)
        terms.check(tariff.params)
        terms = await self._choose_secrecy(client, key.address, terms)
        self._choices = terms.confidential
        if terms.confidential:
            quote = await self._quote_confidential(client, key, terms, price_only)
        else:
            quote = await self._quote_public(client, key, terms, tariff, price_only)
        if not price_only:
            self._quoted = (chain, key.address, terms)
        return quote

    async def run(
        self,
        client: Client,
        key: KeyPair,
        terms: TrainingTerms = _USUAL_TERMS,
        on_progress: ProgressListener = ignore_progress,
        approve: OnOrder = approve_all,
    ) -> TrainingSummary:
        """Send the rows, pay and write the model, without asking. It continues an earlier run.

        approve: only for a confidential training, since a public one never exceeds its quote.
        Raises Invalid: `job_refunded`, `job_cancelled`; and as `quote` and `finish_training`.
        """
        terms = await self._choose_secrecy(client, key.address, terms)
        if self._choices:
            secrecy.require_quoted_secrecy(replace(self._choices, twice=False), terms.confidential)
        if self._quoted != ((await client.chain())[0], key.address, terms):
            await self.quote(client, key, terms)
        if own := self._confidential:
            self._quoted = None
            return await self._write_bought(await own.run(client, key, terms, on_progress, approve))
        if (draft := self._journal) is not self._on_disk:
            self._journal = self._on_disk
            self._journal.begin(draft.read("fact", "identity"), draft.parts)
            for fact in ("submitter", "chain"):
                self._journal.note_fact(fact, draft.read("fact", fact))
        journal, trials, self._quoted = self._journal, self._trials, None
        await TrialOrders(client, key, self.plan, journal, trials, on_progress).run()
        states = [[part.state for part in trial.passed] for trial in trials]
        load, ids = journal.load_blob, tuple(trial.id for trial in trials)
        finished = await trio.to_thread.run_sync(finish_training, self.plan, states, load)
        proofs = await prove_trainings(client, ids)
        write = partial(write_training, proofs=proofs, may_replace=self._may_overwrite)
        saved = await trio.to_thread.run_sync(write, self._out, finished, load)
        journal.finish(b"", b"")
        passed, cost = [part for trial in trials for part in trial.passed], self.cost()
        return replace(
            self._summarize(finished, saved),
            trainings=ids,
            audited_parts=sum(part.is_repeated for part in passed),
            workers=tuple(sorted({worker for part in passed for worker in part.workers})),
            struck=tuple(sorted({worker for entry in journal.parts for worker in entry.struck})),
            paid=cost.paid,
            fees=cost.fees,
        )

    async def _choose_secrecy(
        self, client: Client, account: Address, terms: TrainingTerms
    ) -> TrainingTerms:
        """Fill in an unstated choice. Only a training that was ordered in public stays so."""
        if terms.confidential is not None:
            return terms
        journal, (chain, _) = self._on_disk, await client.chain()
        if not (journal.is_confidential and journal.has_orders):
            await self._resume_legacy(client, account, terms)
            ids = _list_ids(self.plan, account, terms)
            is_noted = journal.read("fact", "identity") == sha256(b"".join(ids))
            is_noted &= journal.has_orders and journal.read("fact", "chain") == chain
            if is_noted or await has_trainings(client, ids):
                self._warn(secrecy.GOES_ON_IN_PUBLIC)
                return replace(terms, confidential=False)
        return replace(terms, confidential=Confidentiality())

    async def _quote_confidential(
        self, client: Client, key: KeyPair, terms: TrainingTerms, price_only: bool
    ) -> TrainingQuote:
        if self._on_disk.read("fact", "chain") == (await client.chain())[0]:
            await count_fees(client, self._on_disk)
            await self._require_ended(client, self._on_disk, "is public; finish it with --public")
        if self._source.is_dir():
            self._warn(f"if {self._source} is a registered dataset, nothing checks its terms")
        if self._on_disk.is_confidential and not self._is_kept(self.plan):
            await self._take_earlier_plan(self._is_kept, _BEGUN_UNTYPED)
        own = self._confidential or ConfidentialTraining(self.plan, self._on_disk, self._warn)
        self._confidential = own
        return await own.quote(client, key.address, terms, price_only=price_only)

    async def _quote_public(
        self,
        client: Client,
        key: KeyPair,
        terms: TrainingTerms,
        tariff: JobTariff,
        price_only: bool,
    ) -> TrainingQuote:
        if self._on_disk.is_confidential:
            secrecy.require_same_secrecy(self._on_disk, False)
        self._confidential = None
        await self._find_trials(client, key.address, terms)
        workers = await self._write_orders(client, key, terms, tariff)
        unordered = payment = fees = 0
        for trial in self._trials:
            if trial.order is not None:
                parts = trial.parts - trial.paid_parts
                unordered += parts
                payment += parts * TRAINING_SEATS * trial.order.payment
                if self._find_sent(trial) is None:
                    fees += tariff.fee(trial.order)
        inputs = [trial.work.blobs for trial in self._trials if trial.order]
        blobs = {cid: self.plan.blobs[cid] for cids in inputs for cid in cids}
        forecast = await check_uploads(client, tariff.params, blobs, self._warn, inputs)
        spent = count_spent(self.cost())
        if not price_only:
            require_within(terms.max_cost, spent, payment + fees, "the training")
            await require_funds(client, key.address, payment + fees, "training")
        is_private = (await client.read(list_members, NoParameters())).is_private
        readers = "can read and keep the rows with their labels, and the model."
        return TrainingQuote(
            trainings=tuple(trial.id for trial in self._trials),
            parts=sum(trial.parts for trial in self._trials),
            unordered_parts=unordered,
            workers=workers,
            payment=Amount(payment),
            fees=Amount(fees),
            spent=spent,
            is_private=is_private,
            upload_bytes=forecast.upload_bytes,
            quota_wait_s=forecast.quota_wait_s,
            readers=(f"{name_public(is_private=is_private)} {readers}",),
        )

    async def _write_bought(self, bought: BoughtStates) -> TrainingSummary:
        """The folder is that of a local run: the chain knows no hash of a plain state."""
        load = bought.load
        finished = await trio.to_thread.run_sync(finish_training, self.plan, bought.states, load)
        write = partial(write_training, may_replace=self._may_overwrite)
        saved, cost = await trio.to_thread.run_sync(write, self._out, finished, load), self.cost()
        return replace(
            self._summarize(finished, saved),
            trainings=bought.ids,
            workers=bought.workers,
            struck=bought.liars,
            paid=cost.paid,
            fees=cost.fees,
            is_confidential=True,
            checked_parts=bought.checked_parts,
            disputes=bought.disputes,
        )

    async def _find_trials(self, client: Client, account: Address, terms: TrainingTerms) -> None:
        """Find out how far earlier runs have come."""
        self._journal = self._on_disk
        await self._resume_legacy(client, account, terms)
        ids = _list_ids(self.plan, account, terms)
        await self._claim_journal(client, account, ids)
        self._trials = []
        for number, (planned, id) in enumerate(zip(self.plan.trials, ids, strict=True)):
            if training := await find_training(client, id):
                if training.order.data != terms.data:
                    raise Invalid(
                        "training_differs",
                        "this training was ordered with another --dataset, --purpose or --promise; "
                        "restore them, or pay anew with another --attempt",
                    )
                self._journal.note(number, job=id)
            self._trials.append(BoughtTrial(number, planned.work, id, training))

    async def _resume_legacy(self, client: Client, account: Address, terms: TrainingTerms) -> None:
        """Take an earlier release's plan if that is paid for. A model of 0.13.1 is trained anew."""
        journal, (chain, _) = self._on_disk, await client.chain()

        def is_noted(plan: FitPlan) -> bool:
            return journal.read("fact", "identity") == sha256(
                b"".join(_list_ids(plan, account, terms))
            )

        if journal.read("fact", "chain") != chain or is_noted(self.plan):
            return
        earlier = (await find_trials(client, journal)).values()
        is_open = any(entry.signed for entry in journal.parts) or any(map(goes_on, earlier))
        if is_open or (earlier and not self._out.exists()):
            await self._take_earlier_plan(is_noted, _BEGUN_UNTYPED, _BEGUN_EARLIER)
        elif earlier:
            await self._take_earlier_plan(is_noted, _BEGUN_UNTYPED)

    def _is_kept(self, plan: FitPlan) -> bool:
        """Whether the journal has this plan of a confidential training."""
        return all(self._on_disk.load_blob(it.work.recipe) for it in plan.trials)

    async def _take_earlier_plan(self, is_begun: Callable[[FitPlan], bool], *notes: str) -> None:
        for note in filter(self._earlier_plans.__contains__, notes):
            with suppress(Invalid):  # That release would have refused these rows.
                if is_begun(plan := await trio.to_thread.run_sync(self._earlier_plans[note])):
                    self.plan = replace(plan, warnings=(*plan.warnings, note))
                    self.notes.append(note)
                    return

    async def _claim_journal(self, client: Client, account: Address, ids: list[Hash]) -> None:
        """Begin it anew if it is that of another training, which must have ended."""
        journal, (chain, _) = self._journal, await client.chain()
        identity = sha256(b"".join(ids))
        if journal.read("fact", "chain") == chain:
            await count_fees(client, journal)
            if journal.read("fact", "identity") == identity:
                return
            how = "has other rows, other options or another key; restore them"
            await self._require_ended(client, journal, how)
        if journal.has_orders:
            self._journal = journal = journal.make_draft()
        journal.begin(identity, [PartEntry(0, 0, trial.part_ms) for trial in self.plan.trials])
        journal.note_fact("submitter", account)
        journal.note_fact("chain", chain)

    async def _require_ended(self, client: Client, journal: PartJournal, how: str) -> None:
        """Refuse to forget a public training that goes on. how: it differs, and what helps."""
        earlier = (await find_trials(client, journal)).values()
        if any(entry.signed for entry in journal.parts) or any(map(goes_on, earlier)):
            raise Invalid(
                "training_differs",
                f"the unfinished training for this output {how}, or end it with "
                f"`aios job cancel {self._out}`",
            )

    async def _write_orders(
        self, client: Client, key: KeyPair, terms: TrainingTerms, tariff: JobTariff
    ) -> int:
        """Give an order to each trial that needs one. Returns the fewest workers that fit one."""
        due = [
            trial
            for trial in self._trials
            if trial.training is None or not (trial.has_passed or goes_on(trial.training))
        ]
        if not due:
            return 0
        await require_newest(client, "a training", "compute")
        await check_training_data(client, key, self._source, terms.data, self.notes.append)
        base, payments = due[0].work.base, []
        workers = await find_trainers(client, base, str(self.plan.options.base or ""))
        for trial in due:
            trial.order = self._find_sent(trial) or write_training_order(
                self.plan, self.plan.trials[trial.number], terms, tariff, workers
            )
            payments.append(trial.order.payment)
        warnings = filter(None, (describe_narrow_draw(workers, payment) for payment in payments))
        self._warn(next(warnings, ""))
        return min(len(find_takers(workers, payment)) for payment in payments)

    def _warn(self, warning: str) -> None:
        if warning and warning not in self.notes:
            self.notes.append(warning)

    def _find_sent(self, trial: BoughtTrial) -> SubmitTraining | None:
        """Find an order that may be on its way. Its price holds, and `cost` has its fee."""
        entry = self._journal.parts[trial.number]
        action = entry.read_signed().action if entry.signed else None
        return action if isinstance(action, SubmitTraining) else None

    def _summarize(self, finished: FinishedFit, saved: SavedFit) -> TrainingSummary:
        weaknesses = [text for text in list_weaknesses(saved) if text not in saved.warnings]
        self.notes += weaknesses
        best = finished.trials[finished.best]
        return TrainingSummary(
            out=str(self._out),
            trials=len(finished.trials),
            failed_trials=sum(trial.failure is not None for trial in finished.trials),
            best_trial=finished.best + 1,
            validation_loss=require(best.validation_loss, "it has a model"),
            scores={title: figure for title, figure, _ in compare_scores(saved).rows},
            state=best.states[-1],
            parts=sum(len(trial.states) for trial in finished.trials),
            warnings=(*self.plan.warnings, *weaknesses),
        )


def _list_ids(plan: FitPlan, account: Address, terms: TrainingTerms) -> list[Hash]:
    return [training_id(account, trial.work, terms.attempt) for trial in plan.trials]
