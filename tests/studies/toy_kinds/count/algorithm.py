"""One question, and a result that obeys the least cell size."""

from dataclasses import dataclass

from compute.studies.kinds.count.options import CountOptions

from compute.studies.algorithm import COUNT_BITS, Algorithm, Repeatability
from compute.studies.descriptive.suppression import is_small
from compute.studies.result import ResultTable, StudyResult
from compute.studies.rows import RowNeeds
from p2p_aios.types.studies import StudyKind


@dataclass(frozen=True)
class CountAbove:
    TAG = "CountAbove"
    layout = ((1, COUNT_BITS),)

    column: str
    bound: int

    def measure(self, rows):
        return rows.add(lambda chunk: [(chunk.numbers(self.column) > self.bound).sum()])


def conduct(settings, study):
    study.require_numbers(settings.column)
    (above,) = yield CountAbove(settings.column, settings.above)
    if any(is_small(count, study.rules.cell_min) for count in (above, study.rows - above)):
        above = None
    return StudyResult({"counts": ResultTable(("above",), [(above,)])})


ALGORITHM = Algorithm(
    StudyKind("count", 1),
    settings=CountOptions,
    options=CountOptions,
    settle=lambda options: options,
    needs=lambda settings: RowNeeds((settings.column,), complete=(settings.column,)),
    conduct=conduct,
    steps_max=1,
    title="a count",
    discloses=lambda _settings, _rules: "The other sites see the count, also a small one.",
    repeats=Repeatability.ALWAYS,
)
