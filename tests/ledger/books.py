"""Bookkeeping from the outside: what every account and pool must hold, told by receipts alone.

Nothing here reads a record or calls a rule of the ledger: orders, fees and events must explain
every unit that moved, or an explorer that follows the chain would show wrong balances.
"""

from collections import defaultdict
from collections.abc import Sequence

from p2p_aios.crypto.keys import address_of
from p2p_aios.ledger.execute import Execution
from p2p_aios.types import agents
from p2p_aios.types.answers import DisputeEnded, DisputeOpened, DisputeStatus
from p2p_aios.types.audit import WorkerStruck
from p2p_aios.types.cardchecks import CheckEnded, CheckOrdered
from p2p_aios.types.compute import (
    JobRefunded,
    JobSettled,
    JobSubmitted,
    SubmitJob,
    WorkerLeft,
    WorkerRegistered,
)
from p2p_aios.types.confidential import WorkerFined
from p2p_aios.types.contracts import ContractFailed
from p2p_aios.types.contribution import EpochClosed, EpochPaid, RewardPaid
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.governance import TreasuryFunded
from p2p_aios.types.learning import CommitUpdate, SubmitTask
from p2p_aios.types.learning_events import (
    RevealOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    SealOpened,
    TaskFinished,
    TaskOpened,
    UpdateMissed,
    UpdateRefused,
)
from p2p_aios.types.masking import MaskStep, MaskStepOpened, ShareSeeds
from p2p_aios.types.membership import AllowancePaid
from p2p_aios.types.money import Transferred
from p2p_aios.types.oracle import SupplyFollowed
from p2p_aios.types.proposals import DAO_ADDRESS, TreasurySpent
from p2p_aios.types.registry import EvidenceRecorded, ValidatorLeft, ValidatorRegistered
from p2p_aios.types.rows import RowsOffered, RowsRefused, RowsUsed, RowsWithdrawn
from p2p_aios.types.standards import AuditOrdered
from p2p_aios.types.storage import (
    ChallengeMissed,
    ColumnLost,
    DealEnded,
    DealExtended,
    DealOpened,
    ProviderLeft,
    StorageOffered,
    StorageProven,
)
from p2p_aios.types.studies import StudyEnded, StudySubmitted
from p2p_aios.types.trainings import PartPassed, TrainingEnded, TrainingSubmitted
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.units import Address, Hash

Bond = tuple[Hash, int, Address]
"""Task, round, worker."""


class Books:
    """A second account of all money."""

    def __init__(self, genesis: Genesis) -> None:
        self.params = genesis.params
        self.balances: defaultdict[Address, int] = defaultdict(int)
        for account in genesis.accounts:
            self.balances[account.address] = account.balance
        self.target = 1000 * genesis.dormant_sat
        self.pledges = {
            address_of(founder.public_key): int(self.params.validator_bond_min)
            for founder in genesis.validators
        }
        """What each validator has locked."""
        granted = sum(self.balances.values()) + sum(self.pledges.values())
        self.reserve = self.target - granted
        self.burn_debt = 0
        self.accrued = self.fees = self.treasury = self.reward = self.height = 0
        self.pools: dict[int, int] = {}
        """What each epoch still has to pay."""
        self.escrow: dict[Hash, int] = {}
        """By job, task or study."""
        self.payers: dict[Hash, Address] = {}
        self.bonds: dict[Bond, int] = {}
        self.stakes: dict[Hash, int] = {}
        """Bond of one seat, by task."""
        self.unmasking: dict[tuple[Hash, int], list[Address]] = {}
        self.offers: dict[Hash, int] = {}
        """What each offer of test rows has locked."""
        self.places: dict[Address, int] = {}
        """What each worker has locked."""
        self.storage_escrow = 0
        """What owners have paid in advance for the storage of their files."""
        self.rooms: dict[Address, int] = {}
        """What each storage provider has locked."""
        self.checks = 0
        """What the owners of datasets have locked for checks of their data cards."""
        self.agent_bonds: dict[int, int] = {}
        self.deposits = 0
        """What the callers of agents have locked."""
        self.prices: dict[Hash, int] = {}
        """What the submitter burned for the running round, by task."""

    def enter(self, transactions: Sequence[CheckedTransaction], execution: Execution) -> None:
        """Enter the next block, in the order in which it happened."""
        self.height += 1
        for event in execution.events:
            if isinstance(event, SupplyFollowed):
                self._follow(event)
        self._accrue()
        for event in execution.events:
            if not isinstance(event, EpochClosed | TreasuryFunded):
                self._enter_event(event)
        for transaction, receipt in zip(transactions, execution.receipts, strict=True):
            self.balances[transaction.sender] -= receipt.fee
            self.fees += receipt.fee
            if receipt.code == "ok":
                self._enter_order(transaction)
            else:
                assert all(isinstance(event, ContractFailed) for event in receipt.events)
            for event in receipt.events:
                self._enter_event(event)
        for event in execution.events:
            if isinstance(event, EpochClosed):
                self._enter_event(event)
            elif isinstance(event, TreasuryFunded):
                self.balances[DAO_ADDRESS] -= event.amount
                self.treasury += event.amount
        assert min(self.balances.values()) >= 0

    def totals(self) -> tuple[int, ...]:
        """Accounts, escrow, bonds, pools of epochs, accrued, fees, treasury, reserve."""
        locked = (self.bonds, self.places, self.offers, self.pledges, self.rooms, self.agent_bonds)
        bonds = sum(sum(each.values()) for each in locked)
        held = (
            sum(self.balances.values()),
            sum(self.escrow.values()) + self.storage_escrow + self.checks + self.deposits,
            bonds,
        )
        held = (*held, sum(self.pools.values()))
        return (*held, self.accrued, self.fees, self.treasury, self.reserve)

    def _accrue(self) -> None:
        era_blocks = self.params.epoch_blocks * self.params.era_epochs
        if self.height % era_blocks == 1 % era_blocks:
            self.reward = self.reserve // (2 * era_blocks)
        burned = min(self.burn_debt, self.reward // 2)
        self.burn_debt -= burned
        self.reserve -= self.reward
        self.accrued += self.reward - burned

    def _follow(self, event: SupplyFollowed) -> None:
        """The supply follows a new amount of dormant bitcoin."""
        self.reserve += event.minted - event.burned
        self.burn_debt = event.burn_debt
        self.target = 1000 * event.dormant_sat
        era_blocks = self.params.epoch_blocks * self.params.era_epochs
        # A block counts as left until it has paid its reward.
        left = era_blocks - (self.height - 1) % era_blocks
        self.reward = self.reserve // (left + era_blocks)

    def _enter_order(self, transaction: CheckedTransaction) -> None:
        """What leaves an account by the sender's own word."""
        match transaction.body.action:
            case SubmitJob(payment=amount, surcharge=surcharge):
                self._lock(transaction.id, transaction.sender, amount + surcharge)
            case SubmitTask(bond=bond):
                self.stakes[transaction.id] = bond
            case CommitUpdate(task=task, round=number) | ShareSeeds(task=task, round=number):
                self.balances[transaction.sender] -= self.stakes[task]
                bond = (task, number, transaction.sender)
                assert bond not in self.bonds
                self.bonds[bond] = self.stakes[task]

    def _lock(self, id: Hash, payer: Address, amount: int) -> None:
        assert id not in self.escrow
        self.balances[payer] -= amount
        self.escrow[id] = amount
        self.payers[id] = payer

    def _enter_event(self, event: Event) -> None:
        self._enter_pledge(event)
        self._enter_storage(event)
        self._enter_rows(event)
        self._enter_check(event)
        self._enter_agent(event)
        self._enter_study(event)
        self._enter_training(event)
        match event:
            case Transferred(sender, recipient, amount):
                self.balances[sender] -= amount
                self.balances[recipient] += amount
            case AllowancePaid(account, amount):
                self.reserve -= amount
                self.balances[account] += amount
            case TreasurySpent(recipient, amount):
                self.treasury -= amount
                self.balances[recipient] += amount
            case JobSubmitted(id, payer, escrow):
                assert (self.payers[id], self.escrow[id]) == (payer, escrow)
            case TaskOpened(id, payer, escrow):
                self._lock(id, payer, escrow)
            case RoundOpened(task=task, price=price):
                self.escrow[task] -= price
                self.reserve += price
                self.prices[task] = price
            case WorkerRegistered(worker=worker, bond=bond):
                self.balances[worker] -= bond - self.places.get(worker, 0)
                self.places[worker] = bond
            case WorkerStruck(worker=worker, lost=lost) | WorkerFined(worker=worker, lost=lost):
                self.places[worker] -= lost
                self.reserve += lost
            case WorkerLeft(worker, bond):
                assert self.places.pop(worker) == bond
                self.balances[worker] += bond
            case JobSettled(job=job, worker=worker, paid=paid, surcharge=surcharge):
                assert self.escrow.pop(job, 0) == paid + surcharge
                self.balances[worker] += paid
                self.reserve += surcharge
            case JobRefunded(job=job, submitter=payer, refunded=refunded):
                assert self.payers.get(job, payer) == payer
                assert self.escrow.pop(job, 0) == refunded
                self.balances[payer] += refunded
            case TaskFinished(task=task, refunded=refunded):
                held = self.escrow.pop(task)
                assert held == refunded
                assert all(bond[0] != task for bond in self.bonds)
                self.balances[self.payers[task]] += held
            case UpdateRefused(task=task, round=number, worker=worker):
                self.reserve += self.bonds.pop((task, number, worker))
            case UpdateMissed(task, number, worker):
                self.balances[worker] += self.bonds.pop((task, number, worker))
            case SealOpened() | MaskStepOpened() | RevealOpened():
                self._enter_phase(event)
            case RoundSettled():
                self._enter_settled(event)
            case RoundVoided(task=task, round=number, paid=paid, contributors=contributors):
                returned = self._return_bonds(task, number)
                assert contributors == () or returned in ([], sorted(contributors))
                for worker in contributors:
                    self.balances[worker] += paid
                    self.escrow[task] -= paid
            case RewardPaid(epoch=epoch, recipient=recipient, amount=amount):
                self.balances[recipient] += amount
                self.pools[epoch] -= amount
            case EpochPaid(epoch=epoch, returned=returned):
                assert self.pools.pop(epoch) == returned
                self.reserve += returned
            case EpochClosed():
                self._enter_closing(event)

    def _enter_rows(self, event: Event) -> None:
        match event:
            case RowsOffered(offer=offer, owner=owner, bond=bond):
                self.balances[owner] -= bond
                self.offers[offer] = bond
            case RowsWithdrawn(offer=offer, owner=owner, bond=bond):
                assert self.offers.pop(offer) == bond
                self.balances[owner] += bond
            case RowsUsed(task=task, owner=owner, paid=paid):
                self.escrow[task] -= paid
                self.balances[owner] += paid
            case RowsRefused(offer=offer, lost=lost):
                self.offers[offer] -= lost
                self.reserve += lost

    def _enter_agent(self, event: Event) -> None:
        match event:
            case agents.AgentRegistered(agent, owner, _, bond):
                self.balances[owner] -= bond
                self.agent_bonds[agent] = bond
            case agents.AgentBondWithdrawn(agent, owner):
                self.balances[owner] += self.agent_bonds.pop(agent)
            case agents.DepositFunded(_, payer, amount):
                self.balances[payer] -= amount
                self.deposits += amount
            case agents.DepositWithdrawn(_, who, amount) | agents.VoucherCollected(
                _, _, who, amount
            ):
                self.balances[who] += amount
                self.deposits -= amount
            case DisputeOpened(_, _, challenger, price):
                self.balances[challenger] -= price
                self.reserve += price
            case DisputeEnded(_, agent, DisputeStatus.UPHELD, challenger, reward):
                self.balances[challenger] += reward
                self.reserve += self.agent_bonds.pop(agent, 0) - reward

    def _enter_study(self, event: Event) -> None:
        match event:
            case StudySubmitted(study=study, submitter=submitter, budget=budget):
                self._lock(study, submitter, budget)
            case StudyEnded(study=study, sites=sites, share=share):
                self.balances[self.payers[study]] += self.escrow.pop(study) - share * len(sites)
                for site in sites:
                    self.balances[site] += share

    def _enter_training(self, event: Event) -> None:
        match event:
            case TrainingSubmitted(training=training, submitter=submitter, escrow=escrow):
                self._lock(training, submitter, escrow)
            case PartPassed(training=training, workers=workers, paid=paid):
                for worker in workers:
                    self.balances[worker] += paid
                    self.escrow[training] -= paid
            case TrainingEnded(training=training):
                self.balances[self.payers[training]] += self.escrow.pop(training)

    def _enter_check(self, event: Event) -> None:
        match event:
            case CheckOrdered(owner=owner, surcharge=surcharge, deposit=deposit):
                self.balances[owner] -= surcharge + deposit
                self.checks += surcharge + deposit
            case AuditOrdered(sender=sender, price=price):
                self.balances[sender] -= price
                self.reserve += price
            case CheckEnded(owner=owner, refunded=refunded, paid=paid):
                self.balances[owner] += refunded
                self.reserve += paid
                self.checks -= refunded + paid

    def _enter_pledge(self, event: Event) -> None:
        match event:
            case ValidatorRegistered(validator=validator, bond=bond):
                self.balances[validator] -= bond
                self.pledges[validator] = bond
            case ValidatorLeft(validator=validator, owner=owner, bond=bond):
                assert self.pledges.pop(validator) == bond
                self.balances[owner] += bond
            case EvidenceRecorded(validator=validator, bond=bond):
                self.pledges[validator] -= bond
                self.reserve += bond

    def _enter_storage(self, event: Event) -> None:
        match event:
            case StorageOffered(provider=provider, bond=bond, former=former):
                assert self.rooms.get(provider, 0) == former
                self.balances[provider] -= bond - former
                self.rooms[provider] = bond
            case ProviderLeft(provider, owner, bond):
                assert self.rooms.pop(provider) == bond
                self.balances[owner] += bond
            case ColumnLost(provider=provider, lost=lost):
                self.rooms[provider] -= lost
                self.reserve += lost
            case DealOpened(owner=payer, escrow=escrow) | DealExtended(payer=payer, escrow=escrow):
                self.balances[payer] -= escrow
                self.storage_escrow += escrow
            case StorageProven(owner=owner, paid=paid, surcharge=surcharge):
                self.balances[owner] += paid
                self.reserve += surcharge
                self.storage_escrow -= paid + surcharge
            case ChallengeMissed(forfeited=forfeited):
                self.reserve += forfeited
                self.storage_escrow -= forfeited
            case DealEnded(owner=owner, refunded=refunded, wasted=wasted):
                self.balances[owner] += refunded
                self.reserve += wasted
                self.storage_escrow -= refunded + wasted

    def _enter_settled(self, event: RoundSettled) -> None:
        assert self._return_bonds(event.task, event.round) == []
        for worker, paid in zip(event.contributors, event.paid, strict=True):
            self.balances[worker] += paid
            self.escrow[event.task] -= paid
        assert self.escrow[event.task] >= 0
        assert sum(event.pash) <= self.prices[event.task]

    def _enter_phase(self, event: Event) -> None:
        match event:
            case SealOpened(task=task, round=number, contributors=contributors):
                returned = self.unmasking.pop((task, number), None)
                assert (returned or self._return_bonds(task, number)) == sorted(contributors)
            case MaskStepOpened(task, number, MaskStep.UNMASK):
                self.unmasking[task, number] = self._return_bonds(task, number)
            case RevealOpened(task, number, seats):
                # Those of a masked group that is lost.
                for bond in [
                    b for b in self.bonds if b[:2] == (task, number) and b[2] not in seats
                ]:
                    self.balances[bond[2]] += self.bonds.pop(bond)

    def _return_bonds(self, task: Hash, number: int) -> list[Address]:
        held = sorted(bond for bond in self.bonds if bond[:2] == (task, number))
        for bond in held:
            self.balances[bond[2]] += self.bonds.pop(bond)
        return [worker for _, _, worker in held]

    def _enter_closing(self, event: EpochClosed) -> None:
        assert event.pool == self.accrued + self.fees
        pool = sum(kind.amount for kind in event.kinds)
        self.pools[event.epoch] = pool
        self.treasury += event.treasury
        self.reserve += event.pool - pool - event.treasury
        self.accrued = self.fees = 0
