"""Grows seeded graphs of several nodes from ONNX's node tests."""

from dataclasses import replace
from random import Random

import numpy as np

from compute.exact.graph.form import Cost, Graph, Node, Tensor
from compute.exact.graph.known import checked_loops
from compute.exact.graph.meter import Meter
from compute.exact.graph.operators import find_unsupported
from compute.exact.graph.steps import Step
from p2p_aios.errors import Invalid
from tests.graphs.cases import Trial, list_trials, mutate, shuffled, with_edges

ROWS = 5
_NODE_CEILING = Cost(1 << 27, 1 << 20)


class Chain:
    """A graph that runs for its first row. The other rows may fail, or get other shapes."""

    def __init__(self, random: Random, length: int) -> None:
        self._random = random
        self._values: list[Tensor] = []
        """Those of the first row, in the order in which they were added."""
        self._constants: list[int] = []
        self._made: list[int] = []
        self._nodes: list[Node] = []
        self.feeds: dict[int, Tensor] = {}
        self._switch = self._feed(np.arange(ROWS) == ROWS - 1)
        trials = list_trials()
        for _ in range(length):
            own = trials[random.choice(sorted(trials))]
            any(self._try(random.choice(own)) for _ in range(4))

    def graph(self) -> Graph:
        numbers = {old: new for new, old in enumerate([*self.feeds, *self._constants, *self._made])}
        nodes = [replace(node, inputs=tuple(map(numbers.get, node.inputs))) for node in self._nodes]
        read = {value for node in self._nodes for value in node.inputs}
        outputs = [numbers[value] for value in self._made if value % 2 or value not in read]
        constants = [self._values[value] for value in self._constants]
        return Graph(len(self.feeds), tuple(constants), tuple(nodes), tuple(outputs))

    def _try(self, trial: Trial) -> bool:
        """Add its node if it runs, with earlier results in place of some inputs."""
        random = self._random
        trial = mutate(trial, random) if random.randrange(2) else trial
        inputs, links = list(trial.inputs), {}
        for place, x in enumerate(inputs):
            fitting = [value for value in self._made if self._values[value].dtype == x.dtype]
            if fitting and random.random() < (0.25 if place else 0.75):
                links[place] = random.choice(fitting)
                inputs[place] = self._values[links[place]]
        if not (results := _run(trial.node, inputs)):
            return False
        values = {at: links[at] if at in links else self._source(x) for at, x in enumerate(inputs)}
        self._append(replace(trial.node, inputs=tuple(map(values.get, trial.node.inputs))), results)
        return True

    def _source(self, x: Tensor) -> int:
        random = self._random
        others = [x, shuffled(x, random), with_edges(x, random)]
        match random.randrange(3):
            case 0:
                return self._constant(x)
            case 1:
                return self._feed(np.stack([x, *random.choices(others, (4, 4, 1), k=ROWS - 1)]))
        # Its hidden axis has the length 1 in just those groups that lack the last row.
        inputs = self._switch, self._constant(others[1]), self._constant(x)
        self._append(Node("Where", inputs), [x])
        return self._made[-1]

    def _feed(self, rows: Tensor) -> int:
        self.feeds[value := self._number(rows[0, ...])] = rows
        return value

    def _constant(self, x: Tensor) -> int:
        self._constants.append(self._number(x))
        return self._constants[-1]

    def _append(self, node: Node, results: list[Tensor]) -> None:
        self._nodes.append(node)
        self._made += map(self._number, results)

    def _number(self, x: Tensor) -> int:
        self._values.append(x)
        return len(self._values) - 1


def _run(node: Node, inputs: list[Tensor]) -> list[Tensor]:
    """Give the outputs, or none after a fault."""
    if find_unsupported(node):
        return []
    meter, values = Meter(_NODE_CEILING), {place: x[None] for place, x in enumerate(inputs)}
    try:
        with np.errstate(all="ignore"):
            outputs = Step(node, len(inputs), checked_loops(), meter).run(values, {}, meter)
    except Invalid:
        return []
    return [y[0, ...] for y in outputs.values()]
