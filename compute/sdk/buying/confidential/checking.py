"""Finds wrong results in the outputs of one part, by calculating some of its rows again."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from secrets import SystemRandom

from compute.batch.api import ColumnRows, EvenResults, RowResult, RowTask, answer_own
from compute.batch.concealing import concealing
from p2p_aios.units import Hash


@dataclass(frozen=True, slots=True)
class CheckedCopies:
    wrong: dict[Hash, int]
    """A false row of each copy that has one. All other copies are equal."""
    checked_rows: int


def check_copies(
    task: RowTask,
    rows: Sequence[bytes],
    copies: Mapping[Hash, Sequence[RowResult]],
    sample_rows: int,
    check_cancelled: Callable[[], None] = lambda: None,
) -> CheckedCopies:
    """Repeat a sample, and each row whose results differ, are errors or cannot be written.

    The sample is drawn only now, when the workers have signed. Raises as `answer_own`.
    """
    places = set(SystemRandom().sample(range(len(rows)), sample_rows))
    listed = [*copies.values()]
    for results in listed:
        places.update(task.find_failed(results), _find_differences(listed[0], results))
    due, wrong, done = sorted(places), dict[Hash, int](), 0
    if due:  # An error in loading the model quotes no row, and so keeps its message.
        answer_own(task, ())
    while done < len(due) and len(wrong) < len(copies):
        check_cancelled()
        own = due[done : done + task.rows_together]
        with concealing():  # The buyer may be a node, with a log.
            truths = answer_own(task, _pick(rows, own))
        for place, truth in zip(own, truths, strict=True):
            for job, results in copies.items():
                if results[place] != truth:
                    wrong.setdefault(job, place)
        done += len(own)
    return CheckedCopies(wrong, done)


def _find_differences(first: Sequence[RowResult], second: Sequence[RowResult]) -> Iterator[int]:
    is_packed = isinstance(first, EvenResults) and isinstance(second, EvenResults)
    if first is not second and not (is_packed and vars(first) == vars(second)):
        pairs = enumerate(zip(first, second, strict=True))
        yield from (place for place, (one, other) in pairs if one != other)


def _pick(rows: Sequence[bytes], places: list[int]) -> Sequence[bytes]:
    if isinstance(rows, ColumnRows):
        return ColumnRows(rows.table.take(places))
    return [rows[place] for place in places]
