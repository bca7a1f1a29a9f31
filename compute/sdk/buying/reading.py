"""Reads jobs, trainings, fees and balances from the chain, outside a run of the buyer."""

from collections.abc import Sequence
from typing import Final

import trio

from compute.sdk.buying.outcomes import explain_refund, is_open
from compute.sdk.buying.prices import JobTariff
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.queries import GetJob, JobView, ListJobs
from p2p_aios.ledger.compute.trainings.progress import TrainingProgress, get_training_progress
from p2p_aios.ledger.compute.trainings.queries import get_training, list_trainings
from p2p_aios.ledger.compute.trainings.records import TrainingJob, TrainingStatus
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk.chapters import follows_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.units import Address, Amount, Hash, format_amount

POLL_S: Final = 0.5
"""The interval between blocks: a job cannot change faster."""


async def require_funds(client: Client, account: Address, cost: int, what: str) -> None:
    """Refuse work that the account cannot pay. Raises Invalid(`funds_insufficient`)."""
    if (balance := (await client.account(account)).balance) < cost:
        raise Invalid(
            "funds_insufficient",
            f"the {what} needs {format_amount(Amount(cost))} AIOS with its fees, but the balance "
            f"is {format_amount(balance)}; use another --key, or a lower --price",
        )


async def read_tariff(client: Client) -> JobTariff:
    """Read the rules by which a chain charges for jobs now."""
    _, genesis = await client.chain()
    chapters = await client.read(list_chapters, NoParameters())
    editions = tuple(dated.edition for dated in chapters.active)
    return JobTariff(RULEBOOK.current_params(genesis.params, editions), editions)


async def find_training(client: Client, id: Hash) -> TrainingJob | None:
    """Read a training, or None if the chain has none with this id."""
    try:
        return await client.read(get_training, GetJob(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT) or not await follows_chapter(client, "compute", 4):
            return None
        raise


async def has_trainings(client: Client, ids: Sequence[Hash]) -> bool:
    """Tell whether the chain has all of these public trainings."""
    for id in ids:
        if await find_training(client, id) is None:
            return False
    return True


async def find_progress(client: Client, id: Hash) -> TrainingProgress | None:
    """Read for what a training waits, and who has declined it. None if the node is too old."""
    try:
        return await client.read(get_training_progress, GetJob(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT) or not await follows_chapter(client, "compute", 5):
            return None
        raise


async def find_open_trainings(client: Client, after: Hash | None) -> Sequence[TrainingJob]:
    """Read a page of the open trainings, by id."""
    if not await follows_chapter(client, "compute", 4):
        return ()
    return await client.read(list_trainings, ListJobs(after))


async def read_again[Work: (JobView, TrainingJob)](client: Client, work: Work) -> Work:
    """Read the newest state of a job or a training."""
    if isinstance(work, JobView):
        return await client.job(work.id)
    return await client.read(get_training, GetJob(work.id))


async def await_ends[Work: (JobView, TrainingJob)](
    client: Client, ordered: Sequence[Work], timeout_s: float
) -> Sequence[Work]:
    """Read jobs or trainings again until all have ended, or the time is over."""
    deadline_s = trio.current_time() + timeout_s
    while True:
        ordered = [await read_again(client, work) if is_open(work) else work for work in ordered]
        if not any(map(is_open, ordered)) or trio.current_time() >= deadline_s:
            return ordered
        await trio.sleep(POLL_S)


async def wait_for_training(client: Client, training: TrainingJob, timeout_s: float) -> TrainingJob:
    """Wait for its last part. Raises Unavailable(`job_pending`), and as `explain_refund`."""
    (training,) = await await_ends(client, [training], timeout_s)
    if training.status.is_open:
        raise Unavailable("job_pending", f"the training still runs after {timeout_s:g} s")
    if training.status is TrainingStatus.REFUNDED:
        progress = await find_progress(client, training.id)
        declined = progress.declined if progress else ()
        raise explain_refund(training, "the training", await client.params(), declined)
    return training
