"""The policy of a confidential training: each trial keeps its two workers from part to part."""

from collections.abc import Sequence
from typing import Final

from compute.sdk.buying.core.course import Course
from compute.sdk.buying.core.records import Order
from compute.sdk.buying.core.state import Buyer
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer
from p2p_aios.ledger.compute.trainings.records import REPLACEMENTS_MAX
from p2p_aios.types.trainings import TRAINING_SEATS

DRAWS_MAX: Final = TRAINING_SEATS + REPLACEMENTS_MAX
"""For one trial in one run. Each is another reader, and a chance for one owner to get both."""


def resume(buyer: Buyer, course: Course) -> None:
    """Give the seats back to the workers of earlier runs, the latest first."""
    for order in sorted(buyer.book.orders.values(), key=lambda order: order.number):
        seating = buyer.seatings[course.starts[order.number].trial]
        seating.workers = [order.worker, *(it for it in seating.workers if it != order.worker)]
        seating.draws = min(TRAINING_SEATS, len(seating.workers))


def draw_seats(
    buyer: Buyer, course: Course, number: int, fitting: Sequence[BatchOffer], *, may_queue: bool
) -> list[BatchOffer]:
    """Choose the workers that a part lacks. Empty while one is busy. Raises `job_refunded`."""
    seating = buyer.seatings[course.starts[number].trial]
    holders = [order.worker for order in buyer.book.list_copies(number)]
    others = {offer.address: offer for offer in fitting}
    staying = [worker for worker in seating.workers if worker in others]
    seated = [others.pop(worker) for worker in staying[: TRAINING_SEATS - len(holders)]]
    while len(holders) + len(seated) < TRAINING_SEATS:
        seating.draws += 1
        if seating.draws > DRAWS_MAX:
            raise Invalid(
                "job_refunded",
                "too many workers have failed or cheated, and each further one would read the "
                "rows; see `aios worker list`, and name two with --worker, or repeat the command",
            )
        seated.append(others.pop(buyer.draw.draw_by_bond([*others.values()]).address))
    seating.workers = [*holders, *(offer.address for offer in seated)]
    return seated if may_queue or all(map(buyer.draw.has_place, seated)) else []


def note_busy(buyer: Buyer, order: Order) -> None:
    """Replace a worker that has kept a part waiting until its time was over.

    Anybody can keep a worker busy, to have its seat drawn again. So that happens only once in each
    trial, which also leaves the other draws for workers that fail.
    """
    if buyer.course is None:
        return
    seating = buyer.seatings[buyer.course.starts[order.number].trial]
    if order.worker not in seating.workers:
        return
    if seating.draws <= TRAINING_SEATS < DRAWS_MAX:
        buyer.missed_s[order.worker] = buyer.now_s
    else:
        buyer.missed_s.pop(order.worker, None)
