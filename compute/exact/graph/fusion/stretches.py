"""Finds the stretches of a graph, records what they are charged, and takes their shortcuts."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import partial
from math import prod
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.fusion.chains import Term, Uses, divide_chains, read_term
from compute.exact.graph.fusion.kernels import VALUE_BYTES
from compute.exact.graph.fusion.plans import Layout, Plan, Unfit, plan_chain
from compute.exact.graph.meter import Charge, Meter
from compute.exact.graph.steps import Step

_Values: TypeAlias = dict[int, Tensor]

STEPS_MAX: Final = 48
"""Of one stretch."""
RECORDED_RESULTS_MAX: Final = 1 << 15
"""Of all records of a graph together, each of about a kilobyte. A stretch keeps at least one."""
FUSED_VALUES_MIN: Final = 1 << 12
"""For smaller tensors, a plan would take longer to make than it saves."""
_REMEMBERED_VALUES_MAX: Final = 16
_VECTOR_WORK_MIN: Final = 512
"""A plan may calculate more vectors than its steps would, but only as many as they pay for."""


class Stretch(Protocol):
    """Consecutive steps that can run at once."""

    length: int
    """The number of its steps."""

    def take(self, values: _Values, meter: Meter, may_overwrite: bool) -> bool:
        """Leave values and meter as its steps would. Or else change nothing, and give False.

        may_overwrite: whether no other group has any of these tensors.
        """

    def watch(self, values: _Values, meter: Meter) -> Callable[[], None]:
        """Begin a record. Call the result once the steps have run one by one without a fault."""


def find_stretches(
    steps: Sequence[Step], constants: Mapping[int, Tensor], outputs: Sequence[int]
) -> dict[int, Stretch]:
    """Give them by the places of their first steps. They do not overlap."""
    runs = list(_find_runs(steps, constants))
    results = sum(len(step.outputs) for start, end, _ in runs for step in steps[start:end])
    uses, records_max = Uses(steps, outputs), RECORDED_RESULTS_MAX // max(1, results)
    stretches: dict[int, Stretch] = {}
    for start, end, terms in runs:
        if terms:
            stretches[start] = _Arithmetic(terms, uses, constants, records_max)
        else:
            stretches[start] = _Shapes(steps[start:end], records_max)
    return stretches


def _find_runs(
    steps: Sequence[Step], constants: Mapping[int, Tensor]
) -> Iterator[tuple[int, int, list[Term]]]:
    """Give where each begins and ends, and its terms unless it calculates with shapes."""
    start = 0
    while start < len(steps):
        ahead, terms = steps[start : start + STEPS_MAX], []
        for step in ahead:
            if (term := read_term(step, constants)) is None:
                break
            terms.append(term)
        if length := len(terms) or _count_shape_steps(ahead, constants):
            yield start, start + length, terms
        start += max(1, length)


def _count_shape_steps(steps: Sequence[Step], constants: Mapping[int, Tensor]) -> int:
    """Count the first steps whose results follow from shapes and constants alone."""
    made: set[int] = set()
    for count, step in enumerate(steps):
        is_known = all(value in made or value in constants for value in step.inputs)
        if step.node.operator != "Shape" and not (made and is_known):
            return count
        made.update(step.outputs)
    return len(steps)


class _Ends(NamedTuple):
    """What steps take from the values of a group, and how they leave them."""

    read: list[int]
    dropped: list[int]
    """Those among `read` that no later step needs."""
    lasting: list[int]
    """The results that a later step needs."""

    @classmethod
    def of(cls, steps: Sequence[Step]) -> "_Ends":
        made = {value for step in steps for value in step.outputs}
        read = {value for step in steps for value in step.inputs} - made
        dying = {value for step in steps for value in step.last_uses}
        return cls(sorted(read), sorted(read & dying), sorted(made - dying))

    def read_shapes(self, values: _Values) -> Hashable:
        """Give what decides the charges. The number of rows is no part of it."""
        return tuple((values[it].shape[1:], values[it].dtype) for it in self.read if it in values)


def _remember(records: dict[Hashable, Any], records_max: int, key: Hashable, record: Any) -> None:
    if len(records) >= records_max:
        records.clear()
    records[key] = record


class _Shapes:
    """Steps that calculate with shapes, such as those before a Reshape. Their results are kept."""

    def __init__(self, steps: Sequence[Step], records_max: int) -> None:
        self.length, self._ends = len(steps), _Ends.of(steps)
        self._records: dict[Hashable, tuple[Charge, _Values]] = {}
        self._remember = partial(_remember, self._records, records_max)

    def take(self, values: _Values, meter: Meter, may_overwrite: bool) -> bool:  # noqa: ARG002
        record = self._records.get(self._ends.read_shapes(values))
        if record is None or not meter.repeat(record[0]):
            return False
        values.update({value: y.copy() for value, y in record[1].items()})
        for value in self._ends.dropped:
            del values[value]
        return True

    def watch(self, values: _Values, meter: Meter) -> Callable[[], None]:
        shapes, read_charge = self._ends.read_shapes(values), meter.watch()

        def finish() -> None:
            results = {value: values[value] for value in self._ends.lasting}
            if all(y.size <= _REMEMBERED_VALUES_MAX and y.dtype != TEXT for y in results.values()):
                copies = {value: y.copy() for value, y in results.items()}
                self._remember(shapes, (read_charge(), copies))

        return finish


class _Arithmetic:
    """Steps that calculate floats, value by value or along the last axis. They run as chains."""

    def __init__(
        self, terms: Sequence[Term], uses: Uses, constants: Mapping[int, Tensor], records_max: int
    ) -> None:
        self.length, self._ends = len(terms), _Ends.of([term.step for term in terms])
        self._chains, self._constants = divide_chains(terms, uses), constants
        self._charges: dict[Hashable, Charge] = {}
        self._plans: dict[Hashable, tuple[Charge, list[Plan]]] = {}
        self._records_max = records_max

    def take(self, values: _Values, meter: Meter, may_overwrite: bool) -> bool:
        inputs = [values[value] for value in self._ends.read if value in values]
        if all(x.size < FUSED_VALUES_MIN for x in inputs):
            return False
        key = may_overwrite, meter.rows, *[(x.shape, x.strides, x.dtype) for x in inputs]
        if (record := self._plans.get(key)) is None:
            if (charge := self._charges.get(self._ends.read_shapes(values))) is None:
                return False
            record = charge, self._plan(values, charge, meter.rows, may_overwrite)
            _remember(self._plans, self._records_max, key, record)
        charge, plans = record
        if not plans or not meter.repeat(charge):
            return False
        for plan in plans:
            values[plan.result] = plan.run(values, self._constants)
        for value in self._ends.dropped:
            del values[value]
        for plan in plans:
            if plan.result not in self._ends.lasting:
                del values[plan.result]
        return True

    def watch(self, values: _Values, meter: Meter) -> Callable[[], None]:
        shapes, read_charge = self._ends.read_shapes(values), meter.watch()
        return lambda: _remember(self._charges, self._records_max, shapes, read_charge())

    def _plan(self, values: _Values, charge: Charge, rows: int, may_overwrite: bool) -> list[Plan]:
        """Give a plan for each chain. Give none if they would take more than is charged."""
        layouts, plans = {}, []
        for value in self._ends.read:
            x = values[value] if value in values else self._constants[value]
            layouts[value] = Layout(x.shape, x.strides, x.dtype)
        for chain in self._chains:
            try:
                plan = plan_chain(chain, layouts, may_overwrite)
            except Unfit:
                return []
            plans.append(plan)
            layouts[plan.result] = plan.layout
        new_values = sum(prod(plan.layout.shape) for plan in plans if plan.overwritten is None)
        work = _VECTOR_WORK_MIN * sum(plan.vectors for plan in plans)
        is_paid = (
            VALUE_BYTES * new_values <= rows * charge.peak_bytes and work <= rows * charge.work
        )
        return plans if is_paid else []
