"""What a submitter is told about a task before paying for it."""

from collections import defaultdict
from typing import TYPE_CHECKING, Final

from compute.planning.protection import describe_protection
from p2p_aios.cli.learn.following import some_of
from p2p_aios.cli.shell.display import short_address, warn
from p2p_aios.codec.versions import FIRST_SCHEMA, version_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.learning.pricing import round_price, task_escrow
from p2p_aios.ledger.learning.queries import GetRowOffer, get_row_offer
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.ledger.query import NoParameters
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import is_exact
from p2p_aios.units import FIXED_ONE, Address, Amount, format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client

ROWS_FEW: Final = 100
"""With fewer test rows in a round, many honest updates of a usual task seem to do harm."""
PUBLIC_ROWS: Final = "public test rows: everybody can read them, and contributors can train on them"
_OBSTACLES: Final = {
    "not_named": "the task does not name them",
    "kind_not_allowed": "they do not train",
    "submitter_not_allowed": "they do not train for your account",
    "worker_outdated": "they must update AIOS and join again",
    "protection_too_weak": "they demand at least clip={:g},noise={:g}",
    "unknown_worker": "they are named, but have not joined",
}


async def require_version_2(client: "Client", what: str) -> None:
    """Raises Invalid(`unknown_action`) if the chain follows version 1 of `learning`."""
    active = (await client.read(list_chapters, NoParameters())).active
    if all(dated.edition.version == 1 for dated in active if dated.edition.chapter == "learning"):
        raise Invalid(
            "unknown_action",
            f"{what} needs version 2 of learning, which this chain has not adopted. On a testnet, "
            "run `aios testnet upgrade`; otherwise see docs/how-to/validators.md",
        )


async def check_version(client: "Client", task: SubmitTask) -> None:
    """Raises as `require_version_2`."""
    if version_of(task) > FIRST_SCHEMA:
        await require_version_2(client, "this task")


async def tell_terms(client: "Client", task: SubmitTask, submitter: Address) -> None:
    """Print what a task publishes and locks, and who can take part."""
    if not task.examiners:
        tell_trust(task)
    params = await client.params()
    offers = [await client.read(get_row_offer, GetRowOffer(id)) for id in task.examiners]
    for_rows, price = sum(offer.terms.price for offer in offers), round_price(params, task)
    locked = task_escrow(params, task) + task.rounds * for_rows
    examiners = f", {format_amount(Amount(for_rows))} for examiners" if offers else ""
    warn(
        f"this locks {format_amount(Amount(locked))} AIOS: {format_amount(task.budget)} for "
        f"contributors{examiners} and {format_amount(price)} for validators in each of "
        f"{task.rounds} rounds; the rest comes back at the end"
    )
    if task.examiners:
        tell_trust(task)
    warn(f"protection: {describe_protection(task)}")
    await _tell_workers(client, task, submitter, {offer.owner for offer in offers})


def tell_trust(task: SubmitTask) -> None:
    """Print what the scores of a task are worth."""
    count = len(task.examiners)
    warn(
        f"examined by {count}: the test rows of a round are secret until the updates are fixed"
        if count
        else PUBLIC_ROWS
    )
    if task.test_rows < ROWS_FEW:
        warn(f"only {task.test_rows} test rows in a round: chance decides which updates are paid")
    if not is_exact(task.model):
        warn("not replayable: a PyTorch module has no exact scores")


async def _tell_workers(
    client: "Client", task: SubmitTask, submitter: Address, examiners: set[Address]
) -> None:
    workers = {worker.address: worker for worker in await client.workers()}
    by_obstacle: dict[str, list[str]] = defaultdict(list)
    for address, worker in workers.items():
        code = obstacle_of(worker, submitter, task) or ""
        why, least = _OBSTACLES.get(code, code), worker.protection
        if address in examiners:
            why = "they are examiners of the task"
        elif least is not None:
            why = why.format(least.clip / FIXED_ONE, least.noise / FIXED_ONE)
        by_obstacle[why].append(short_address(address))
    for named in task.contributors:
        if named.address not in workers:
            by_obstacle[_OBSTACLES["unknown_worker"]].append(short_address(named.address))
    willing = by_obstacle.pop("", [])
    warn(f"can take part: {some_of(willing) or 'nobody'}")
    if willing and task.features is not None:
        warn("their columns are not known yet: one that lacks a column declines in the first round")
    for why, addresses in by_obstacle.items():
        warn(f"cannot, because {why}: {some_of(addresses)}")
