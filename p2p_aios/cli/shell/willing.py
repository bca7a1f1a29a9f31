"""Warns before a task or job is paid for, if no contributor would take it."""

from typing import TYPE_CHECKING

from p2p_aios.ledger.compute.queries import WorkerView
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.system.terminal import warn
from p2p_aios.types.action import Action
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.learning import SubmitTask
from p2p_aios.units import Address

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


async def warn_if_nobody(client: "Client", submitter: Address, action: Action) -> None:
    """Print a warning on standard error if too few contributors would take it now."""
    match action:
        case SubmitTask() as task:
            needed, what = task.updates_min, "task"
        case SubmitJob():
            needed, what = 1, "job"
        case _:
            return
    willing = sum(is_willing(worker, submitter, action) for worker in await client.workers())
    if willing < needed:
        warn(
            f"warning: this {what} needs {needed} contributors, and {willing} accept it now. If "
            "that does not change within two minutes, your money comes back. "
            "`aios worker list` shows whose tasks each contributor accepts. On a testnet, sign "
            "with one of its wallets, such as --key .testnet/keys/alice.pem",
        )


def is_willing(worker: WorkerView, submitter: Address, action: SubmitTask | SubmitJob) -> bool:
    """Whether the chain may assign it to this worker."""
    if isinstance(action, SubmitTask):
        return obstacle_of(worker, submitter, action) is None
    if action.kind not in worker.kinds:
        return False
    is_private = action.kind is JobKind.TRAIN
    return not is_private or submitter in (worker.address, *(worker.submitters or ()))
