"""What the demo has seen so far, gathered from blocks and events as a client receives them."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

import trio

from p2p_aios.errors import AiosError
from p2p_aios.sdk import Client
from p2p_aios.types.block import Header
from p2p_aios.types.contribution import EpochClosed, RewardPaid
from p2p_aios.types.event import Event
from p2p_aios.types.learning import Score, TaskId
from p2p_aios.types.learning_events import (
    AttestOpened,
    InspectOpened,
    RevealOpened,
    RoundOpened,
    RoundSettled,
    RoundVoided,
    SealOpened,
    TaskFinished,
    UpdateRefused,
)
from p2p_aios.types.views import BlockView, EventNotice
from p2p_aios.units import Address, Amount, Cid, Height

PHASES: Final[dict[type[Event], str]] = {
    RoundOpened: "commit",
    RevealOpened: "reveal",
    InspectOpened: "inspect",
    SealOpened: "seal",
    AttestOpened: "attest",
}
"""The phase of a round that begins with each event."""
SAMPLES_MAX: Final = 20_000
"""Kept of each series; hours of blocks, and more than the demo's longest run makes."""
RETRY_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class SeatPay:
    """What a contributor got for a round."""

    paid: Amount
    code: str
    """Why: the reason of the panel, or the code with which the update was refused."""


@dataclass(frozen=True, slots=True)
class SettledRound:
    number: int
    score: Score
    aggregate: Cid
    contributors: int
    took_ms: int
    """From the block that opened it to the one that settled it, by their timestamps."""
    height: Height
    outcomes: dict[Address, SeatPay]
    """By contributor, also for those whose updates were refused."""
    phases: dict[str, int]
    """How many blocks each phase took."""

    @property
    def accuracy(self) -> float:
        """0..1 on the test shard."""
        return self.score.correct / max(1, self.score.rows)


@dataclass(slots=True)
class Progress:
    """A run as its own client sees it; times of arrival are that client's monotonic clock."""

    task: TaskId | None = None
    first_height: int | None = None
    height: int = 0
    epoch: int = 0
    last_timestamp_ms: int | None = None
    last_arrival_s: float | None = None
    intervals_ms: list[float] = field(default_factory=list)
    """Between timestamps of consecutive headers."""
    arrivals_ms: list[float] = field(default_factory=list)
    """Between arrivals of consecutive finalized blocks."""
    finality_ms: list[float] = field(default_factory=list)
    """From submitting a transfer to hearing that it is final."""
    rounds: list[SettledRound] = field(default_factory=list)
    voided: int = 0
    refused: int = 0
    refusals: dict[int, dict[Address, SeatPay]] = field(default_factory=lambda: defaultdict(dict))
    """Refused updates, by round and contributor."""
    rewards: dict[Address, int] = field(default_factory=lambda: defaultdict(int))
    """By recipient: what rounds paid and what epochs settled."""
    epochs_settled: int = 0
    is_finished: bool = False
    """Whether the task has ended."""
    opened_ms: dict[int, int] = field(default_factory=dict)
    """Timestamp of the block that opened each round."""
    phases: dict[int, dict[str, Height]] = field(default_factory=lambda: defaultdict(dict))
    """Height of the block with which each phase of a round began."""

    @property
    def blocks(self) -> int:
        """Finalized since the first one seen."""
        return 0 if self.first_height is None else self.height - self.first_height + 1

    def follow_task(self, task: TaskId) -> None:
        """Count the rounds of this task from now on."""
        self.task = task

    def on_block(self, header: Header, now_s: float) -> None:
        """A finalized block arrived; `now_s`: monotonic clock."""
        if self.first_height is None:
            self.first_height = header.height
        if self.last_timestamp_ms is not None and header.height == self.height + 1:
            _keep(self.intervals_ms, header.timestamp_ms - self.last_timestamp_ms)
        if self.last_arrival_s is not None:
            _keep(self.arrivals_ms, 1000 * (now_s - self.last_arrival_s))
        self.height, self.epoch = header.height, header.epoch
        self.last_timestamp_ms, self.last_arrival_s = header.timestamp_ms, now_s

    def on_final(self, took_s: float) -> None:
        """One transfer is final, `took_s` after it was submitted."""
        _keep(self.finality_ms, 1000 * took_s)

    def on_event(self, notice: EventNotice) -> None:
        match notice.event:
            case (
                RoundOpened(task=task)
                | RevealOpened(task=task)
                | InspectOpened(task=task)
                | SealOpened(task=task)
                | AttestOpened(task=task)
            ) as begun if task == self.task:
                self.phases[begun.round][PHASES[type(begun)]] = notice.height
        match notice.event:
            case RewardPaid(recipient=recipient, amount=amount):
                self.rewards[recipient] += amount
            case EpochClosed():
                self.epochs_settled += 1
            case RoundOpened(task=task, round=number) if task == self.task:
                self.opened_ms[number] = notice.timestamp_ms
            case RoundSettled(task=task) as settled if task == self.task:
                self._on_settled(settled, notice)
            case RoundVoided(task=task) as voided if task == self.task:
                self.voided += 1
                for contributor in voided.contributors:
                    self.rewards[contributor] += voided.paid
            case UpdateRefused(task=task) as refusal if task == self.task:
                self.refused += 1
                outcome = SeatPay(Amount(0), refusal.code)
                self.refusals[refusal.round][refusal.worker] = outcome
            case TaskFinished(task=task) if task == self.task:
                self.is_finished = True

    def reward_of(self, address: Address) -> Amount:
        return Amount(self.rewards.get(address, 0))

    def _on_settled(self, settled: RoundSettled, notice: EventNotice) -> None:
        outcomes = dict(self.refusals.pop(settled.round, {}))
        paid = zip(
            settled.contributors,
            settled.paid,
            settled.result.reasons,
            strict=True,
        )
        for contributor, payment, reason in paid:
            self.rewards[contributor] += payment
            outcomes[contributor] = SeatPay(payment, reason.code)
        opened_ms = self.opened_ms.get(settled.round, notice.timestamp_ms)
        self.rounds.append(
            SettledRound(
                number=settled.round,
                score=settled.result.score,
                aggregate=settled.result.aggregate,
                contributors=len(settled.contributors),
                took_ms=notice.timestamp_ms - opened_ms,
                height=notice.height,
                outcomes=outcomes,
                phases=_lengths(self.phases.pop(settled.round, {}), notice.height),
            )
        )


def _lengths(phases: dict[str, Height], settled: Height) -> dict[str, int]:
    """Blocks of each phase, by the heights at which they began."""
    ends = [*phases.values(), settled][1:]
    return {name: end - begun for (name, begun), end in zip(phases.items(), ends, strict=True)}


def _keep(samples: list[float], value: float) -> None:
    if len(samples) < SAMPLES_MAX:
        samples.append(value)


async def follow(
    client: Client, progress: Progress, on_change: Callable[[], None], is_following: trio.Event
) -> None:
    """Until cancelled, from the node's present tip on; reads what it missed while away."""
    following = (await client.status()).height + 1
    while True:
        try:
            async with client.subscribe_blocks() as summaries:
                is_following.set()
                async for summary in summaries:
                    arrived_s = trio.current_time()
                    for height in range(following, summary.header.height + 1):
                        block = await client.block(Height(height), has_outcome=True)
                        _take(progress, block, arrived_s)
                        following = height + 1
                    on_change()
        except AiosError:
            progress.last_arrival_s = None  # the gap that follows is ours, not the chain's
            await trio.sleep(RETRY_S)


def events_of(block: BlockView) -> Iterator[EventNotice]:
    """Of its transactions in order, then those of the block itself."""
    if block.outcome is None:
        return
    header = block.header
    for receipt in block.outcome.receipts:
        for event in receipt.events:
            yield EventNotice(
                header.height, block.hash, header.timestamp_ms, receipt.transaction, event
            )
    for event in block.outcome.events:
        yield EventNotice(header.height, block.hash, header.timestamp_ms, None, event)


def _take(progress: Progress, block: BlockView, arrived_s: float) -> None:
    progress.on_block(block.header, arrived_s)
    for notice in events_of(block):
        progress.on_event(notice)
