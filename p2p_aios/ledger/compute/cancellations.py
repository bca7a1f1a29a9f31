"""Since version 5, the fee of an order has paid for one cancellation.

So cancelling never costs more than finishing. That one is also accepted just too late, when it
changes nothing: a block may not hold a free transaction that fails, and the sender's later
transactions would wait for its nonce.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.jobs import cancel_job, find_own_job
from p2p_aios.ledger.compute.records import ComputeJob
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.types.compute import CancelJob
from p2p_aios.units import Address, Height


@dataclass(frozen=True, slots=True)
class CancelledOrder:
    """An order that has used its cancellation."""

    submitted: Height
    """It tells the orders of one training apart."""


CANCELLED_ORDERS: Final = table(b"\x55", CancelledOrder)
"""By the id of a job or a training."""


def check_first_cancel(
    state: State, sender: Address, action: CancelJob
) -> ComputeJob | TrainingJob:
    """Find the work of an unused cancellation. Raises `job_closed`, and as `find_own_job`."""
    job = find_own_job(state, sender, action.job)
    if state.get(CANCELLED_ORDERS, job.id) == CancelledOrder(job.submitted):
        raise Invalid("job_closed", "the job is already cancelled")
    return job


def cancel_once(env: Environment, sender: Address, action: CancelJob) -> None:
    """Use up the cancellation of an order. Raises as `check_first_cancel`."""
    job = check_first_cancel(env.state, sender, action)
    env.state.put(CANCELLED_ORDERS, job.id, CancelledOrder(job.submitted))
    with suppress(Invalid):  # The work has ended, or was cancelled under version 4.
        cancel_job(env, sender, action)
