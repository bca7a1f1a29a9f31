"""Recurrent layers. They take as many steps as their input has, and each step is charged."""

from abc import ABC, abstractmethod
from typing import ClassVar, Final, Literal, NamedTuple

import numpy as np

from compute.exact.float32.kernels import Packed
from compute.exact.graph.calls import Call
from compute.exact.graph.factors import by_weights, pack
from compute.exact.graph.floats import apply
from compute.exact.graph.form import Tensor
from compute.exact.graph.hidden import check_rows, shared
from compute.exact.graph.loops import Function
from compute.exact.graph.meter import NODE_WORK, PRODUCT_WORK, check
from compute.exact.graph.registry import Flag, Indices, Singles, Texts, operator

_ACTIVATIONS: Final[dict[str, Function]] = {
    "Sigmoid": "sigmoid",
    "Tanh": "tanh",
    "Relu": "relu",
}


class _Gate(NamedTuple):
    w: Tensor | Packed
    r: Tensor | Packed
    w_bias: Tensor
    r_bias: Tensor

    def of_input(self, call: Call, x: Tensor) -> Tensor:
        return by_weights(call, x, self.w, self.w_bias)

    def of_state(self, call: Call, h: Tensor) -> Tensor:
        return by_weights(call, h, self.r, self.r_bias)

    def open(self, call: Call, function: Function, x: Tensor, h: Tensor) -> Tensor:
        """x: what `of_input` has given for this step."""
        return apply(call, function, self.of_state(call, h) + x)


class _Layer(ABC):
    gates: ClassVar[int]
    usual: ClassVar[list[Function]]

    def __init__(
        self,
        _call: Call,
        *,
        hidden_size: int,
        activations: Texts | None = None,
        direction: Literal["forward", "reverse", "bidirectional"] = "forward",
        input_forget: Literal[0] = 0,  # noqa: ARG002
        layout: Flag = 0,
        linear_before_reset: Flag = 0,
    ) -> None:
        self.size, self.is_batch_first, self.resets_late = hidden_size, layout, linear_before_reset
        self.directions = {"forward": [1], "reverse": [-1], "bidirectional": [1, -1]}[direction]
        self.functions = self.usual * len(self.directions)
        if activations is not None:
            names = activations.ravel().tolist()
            are_known = len(names) >= len(self.functions) and set(names) <= _ACTIVATIONS.keys()
            check(are_known, "only the activations Sigmoid, Tanh and Relu run")
            self.functions = [_ACTIVATIONS[name] for name in names]

    def __call__(
        self,
        call: Call,
        x: Singles,
        w: Singles,
        r: Singles,
        b: Singles | None = None,
        lengths: Indices | None = None,
        h: Singles | None = None,
        c: Singles | None = None,
    ) -> tuple[Tensor, ...]:
        check(x.ndim == 4 and x.size and self.size > 0, "the input is no sequence")
        x = x.swapaxes(1, 2) if self.is_batch_first else x
        steps, batch = x.shape[1:3]
        if lengths is not None:
            check(lengths.shape[1:] == (batch,), "the lengths do not fit")
            check_rows((lengths >= 0) & (lengths <= steps), "a length is out of range")
        rows = max(len(own) for own in (x, lengths, h, c) if own is not None)
        shape = (len(self.directions), batch, self.size)
        call.make((steps + 2, *shape), x.itemsize, self.gates * PRODUCT_WORK)
        call.spend(steps * len(self.directions) * (1 + self.gates) * NODE_WORK)
        y = np.empty((rows, steps, *shape), np.float32)
        states = np.zeros((2, rows, *shape), np.float32)
        for state, given in zip(states, (h, c), strict=True):
            if given is not None:
                first = given.swapaxes(1, 2) if self.is_batch_first else given
                check(first.shape[1:] == shape, "a first state does not fit")
                state[...] = first
        for side, gates in enumerate(self._prepare(call, w, r, b)):
            with call.passing():
                self._scan(call, side, gates, x, lengths, states[:, :, side], y[:, :, side])
        if lengths is not None:
            np.copyto(states, 0, where=lengths[:, None, :, None] == 0)
        if self.is_batch_first:
            return y.transpose(0, 3, 1, 2, 4), *states.swapaxes(2, 3)
        return y, *states

    @abstractmethod
    def step(
        self, call: Call, gates: list[_Gate], f: list[Function], x: list[Tensor], *states: Tensor
    ) -> tuple[Tensor, Tensor]:
        """Calculate the next hidden state and cell. Only an LSTM uses the cell."""

    def _prepare(self, call: Call, w: Tensor, r: Tensor, b: Tensor | None) -> list[list[_Gate]]:
        sides, size, height = len(self.directions), self.size, self.gates * self.size
        fit = w.size and w.shape[1:-1] == (sides, height) and r.shape[1:] == (sides, height, size)
        check(fit and (b is None or b.shape[1:] == (sides, 2 * height)), "the weights do not fit")
        w, r = shared(w), shared(r)
        bias = np.zeros((sides, 2 * height), np.float32) if b is None else shared(b)

        def make_gate(side: int, start: int) -> _Gate:
            own = slice(start, start + size)
            biases = bias[side].reshape(2, height)[:, own]
            return _Gate(pack(call, w[side, own].T), pack(call, r[side, own].T), *biases)

        def prepare() -> list[list[_Gate]]:
            return [[make_gate(side, at) for at in range(0, height, size)] for side in range(sides)]

        return call.prepared(w.size + r.size, prepare)

    def _scan(
        self,
        call: Call,
        side: int,
        gates: list[_Gate],
        x: Tensor,
        lengths: Tensor | None,
        states: Tensor,
        y: Tensor,
    ) -> None:
        """Run one direction. It fills y, and leaves the last states in place of the first."""
        inputs, (h, c) = [gate.of_input(call, x) for gate in gates], states
        functions = self.functions[side * len(self.usual) :]
        for time in range(x.shape[1])[:: self.directions[side]]:
            with call.passing():
                new_h, new_c = self.step(call, gates, functions, [z[:, time] for z in inputs], h, c)
            if lengths is None:
                y[:, time], h, c = new_h, new_h, new_c
            else:
                goes_on = (time < lengths)[..., None]
                y[:, time] = np.where(goes_on, new_h, 0)
                h, c = np.where(goes_on, new_h, h), np.where(goes_on, new_c, c)
        states[0], states[1] = h, c


@operator("RNN", outputs_max=2, weights=(1, 2, 3))
class Rnn(_Layer):
    gates, usual = 1, ["tanh"]

    def step(
        self, call: Call, gates: list[_Gate], f: list[Function], x: list[Tensor], *states: Tensor
    ) -> tuple[Tensor, Tensor]:
        h, c = states
        return gates[0].open(call, f[0], x[0], h), c


@operator("GRU", outputs_max=2, weights=(1, 2, 3))
class Gru(_Layer):
    gates, usual = 3, ["sigmoid", "tanh"]

    def step(
        self, call: Call, gates: list[_Gate], f: list[Function], x: list[Tensor], *states: Tensor
    ) -> tuple[Tensor, Tensor]:
        h, c = states
        update, reset = (gates[at].open(call, f[0], x[at], h) for at in range(2))
        if self.resets_late:
            new = apply(call, f[1], reset * gates[2].of_state(call, h) + x[2])
        else:
            new = gates[2].open(call, f[1], x[2], reset * h)
        return (1 - update) * new + update * h, c


@operator("LSTM", outputs_max=3, weights=(1, 2, 3))
class Lstm(_Layer):
    gates, usual = 4, ["sigmoid", "tanh", "tanh"]

    def step(
        self, call: Call, gates: list[_Gate], f: list[Function], x: list[Tensor], *states: Tensor
    ) -> tuple[Tensor, Tensor]:
        h, c = states
        admit, emit, retain = (gates[at].open(call, f[0], x[at], h) for at in range(3))
        c = retain * c + admit * gates[3].open(call, f[1], x[3], h)
        return emit * apply(call, f[2], c), c
