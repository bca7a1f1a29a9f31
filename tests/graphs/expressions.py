"""Grows seeded graphs of the steps that are fused, among others that view or share their memory."""

from dataclasses import replace
from random import Random

import numpy as np

from compute.exact.graph.form import COST_MAX, Graph, Node, Tensor
from compute.exact.graph.loops import reference
from compute.exact.graph.meter import Meter
from compute.exact.graph.steps import Step
from p2p_aios.errors import Invalid
from tests.graphs.building import tensor
from tests.graphs.cases import with_edges

ROWS = 5
_SHAPES = (5000,), (70, 67), (2, 3100), (2100, 2), (3, 40, 48), (2, 3, 5, 4, 37), (1, 19, 16, 16)
_FUNCTIONS = "Sqrt", "Relu", "Sigmoid", "Tanh", "Erf", "Gelu", "Softmax"
_PAIRS = "Add", "Sub", "Mul", "Div"


class Expression:
    """A graph that runs for its first row. Other rows may fail, or leave their group."""

    def __init__(self, random: Random) -> None:
        self._random, self._rng = random, np.random.default_rng(random.getrandbits(32))
        self._values: list[Tensor] = []
        """Those of the first row, in the order in which they were added."""
        self._constants: list[int] = []
        self._made: list[int] = []
        self._nodes: list[Node] = []
        self.feeds: dict[int, Tensor] = {}
        self._shape = random.choice(_SHAPES)
        self._floats = [self._feed(self._draw(ROWS, *self._shape))]
        growers = [*[self._combine] * 8, *[self._apply] * 4, self._center, self._convert]
        growers += [self._view, self._reshape, self._multiply, self._divide_group]
        for _ in range(random.choice([2, 5, 10, 20, 60])):
            random.choice(growers)(self._choose())
        self._apply(self._floats[-1])

    def graph(self) -> Graph:
        numbers = {old: new for new, old in enumerate([*self.feeds, *self._constants, *self._made])}
        nodes = [replace(node, inputs=tuple(map(numbers.get, node.inputs))) for node in self._nodes]
        read = {value for node in self._nodes for value in node.inputs}
        shares = {True: 0.05, False: 0.9}
        outputs = [
            new for old, new in numbers.items() if self._random.random() < shares[old in read]
        ]
        constants = [self._values[value] for value in self._constants]
        return Graph(len(self.feeds), tuple(constants), tuple(nodes), tuple(outputs))

    def _combine(self, x: int) -> None:
        random, own = self._random, self._values[x].shape
        shape = [random.choice([1, length]) for length in own[random.randint(0, len(own)) :]]
        match random.randrange(4):
            case 0:
                other = self._constant(self._draw(*shape))
            case 1:
                other = self._feed(self._draw(ROWS, *shape))
            case _:
                other = self._choose()
        self._add(random.choice(_PAIRS), *random.sample([x, other], 2))

    def _apply(self, x: int) -> None:
        random = self._random
        match random.choice([*_FUNCTIONS, "Pow", "Pow", "Clip", "Softmax of the first axis"]):
            case "Pow":
                self._add("Pow", x, self._constant(random.choice([0.5, 1.0, 2.0, 2, 3.0, [3.0]])))
            case "Clip":
                limits = random.choices([-1.0, -0.0, 0.0, 6.0, np.inf, np.nan], k=2)
                self._add("Clip", x, *map(self._constant, limits))
            case "Softmax of the first axis":
                self._add("Softmax", x, axis=0)
            case name:
                self._add(name, x)

    def _center(self, x: int) -> None:
        axis = self._random.choice([-1, -1, 0, self._values[x].ndim - 1])
        if mean := self._add("ReduceMean", x, self._constant([axis])):
            self._add("Sub", x, mean)

    def _convert(self, x: int) -> None:
        """Both integers that a feed holds, and integers whose memory can be overwritten."""
        integers = self._feed(self._rng.integers(-(2**31), 2**31, (ROWS, *self._shape), np.int32))
        if self._random.randrange(2):
            integers = self._add("Add", integers, integers)
            self._add("Shape", integers)
        self._add("Mul", self._add("Cast", integers, to=1), x)

    def _view(self, x: int) -> None:
        order = self._rng.permutation(self._values[x].ndim)
        match self._random.randrange(4):
            case 0:
                self._add("Sum", x)
            case 1:
                self._add("Cast", x, to=1)
            case 2:
                self._add("Expand", x, self._constant(self._shape))
            case 3 if order.size:
                turned = self._add("Relu", self._add("Transpose", x, perm=order))
                self._add("Transpose", turned, perm=np.argsort(order))

    def _reshape(self, x: int) -> None:
        shape = self._add("Mul", self._add("Shape", x), self._constant([1]))
        self._add("Reshape", x, shape)

    def _multiply(self, x: int) -> None:
        if (shape := self._values[x].shape) and shape[-1] < 100:
            self._add("MatMul", x, self._constant(self._draw(shape[-1], shape[-1])))

    def _divide_group(self, x: int) -> None:
        """Rows differ in an exponent, or one of them divides by zero."""
        if self._random.randrange(2):
            self._add(
                "Pow", x, self._feed(tensor([2.0, *self._random.choices([2, 3], k=ROWS - 1)]))
            )
        else:
            divisors = self._feed(np.array([1, *self._random.choices([0, 1, 1, 2], k=ROWS - 1)]))
            self._add("Div", self._constant(7), divisors)

    def _choose(self) -> int:
        return self._random.choice(self._floats[-self._random.choice([1, 1, 1, 3, 10]) :])

    def _draw(self, *shape: int) -> Tensor:
        x = np.asarray(self._rng.normal(size=shape), np.float32)
        return with_edges(x, self._random) if x.size > 500 and self._random.randrange(2) else x

    def _add(self, operator: str, *inputs: int, **attributes: object) -> int | None:
        """Add the node if it runs, and give its output."""
        node, meter = Node(operator, inputs, 1, attributes), Meter(COST_MAX)
        values = {value: self._values[value][None] for value in inputs}
        try:
            with np.errstate(all="ignore"):
                (y,) = Step(node, 0, reference, meter).run(values, {}, meter).values()
        except Invalid:
            return None
        self._nodes.append(node)
        self._made.append(value := self._number(y[0, ...]))
        if y.dtype == np.float32:
            self._floats.append(value)
        return value

    def _feed(self, rows: Tensor) -> int:
        self.feeds[value := self._number(rows[0, ...])] = rows
        return value

    def _constant(self, x: object) -> int:
        self._constants.append(self._number(tensor(x)))
        return self._constants[-1]

    def _number(self, x: Tensor) -> int:
        self._values.append(x)
        return len(self._values) - 1
