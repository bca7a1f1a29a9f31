"""Matrix products."""

import re
from math import prod
from typing import Final

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.factors import by_stacks, by_weights, pack
from compute.exact.graph.floats import total
from compute.exact.graph.form import RANK_MAX, Tensor
from compute.exact.graph.hidden import aligned, check_one_type, joint_shape
from compute.exact.graph.meter import NODE_WORK, PRODUCT_WORK, check
from compute.exact.graph.registry import Flag, Floats, Numbers, operator

_TERM: Final = re.compile(r"[a-zA-Z]{0,8}(\.\.\.)?[a-zA-Z]{0,8}")
_UNNAMED: Final = "".join(map(str, range(RANK_MAX)))
"""Labels for the axes of an ellipsis."""


@operator("MatMul", weights=(1,))
def matmul(call: Call, a: Numbers, b: Numbers) -> Tensor:
    check_one_type(a, b)
    check(a.ndim > 1 and b.ndim > 1, "a factor has no axis")
    if b.ndim == 2:
        return matmul(call, a, b[..., None])[..., 0]
    if a.ndim == 2:
        return matmul(call, a[:, None], b)[..., 0, :]
    if call.kept is not None and b.ndim == 3 and b.dtype == np.float32 and b.size:
        return by_weights(call, a, call.prepared(b.size, lambda: pack(call, b[0])))
    return by_stacks(call, a, b)


@operator("Gemm", weights=(1,))
def gemm(
    call: Call,
    a: Floats,
    b: Floats,
    c: Floats | None = None,
    *,
    alpha: float = 1.0,
    beta: float = 1.0,
    transa: Flag = 0,
    transb: Flag = 0,
) -> Tensor:
    check_one_type(a, b, c)
    check(a.ndim == b.ndim == 3, "a factor is no matrix")
    y = matmul(call, a.mT if transa else a, b.mT if transb else b)
    y = _scale(call, y, alpha)
    if c is None or beta == 0:
        return y
    _, c = aligned(y, _scale(call, c, beta))
    check(joint_shape(y.shape, c.shape)[1:] == y.shape[1:], "the bias does not fit")
    call.make_like(y)
    result: Tensor = np.add(y, c, out=y if len(y) >= len(c) else None)
    return result


@operator("Einsum")
class Einsum:
    """For one or two inputs, without diagonals."""

    def __init__(self, _call: Call, *, equation: str) -> None:
        check(len(equation) < 200, "the equation is too long")
        left, arrow, right = equation.replace(" ", "").partition("->")
        self._terms = left.split(",")
        single = sorted(label for label in left if label.isalpha() and left.count(label) == 1)
        self._result = right if arrow else "..." + "".join(single)
        for term in (*self._terms, self._result):
            labels = term.replace("...", "")
            is_plain = _TERM.fullmatch(term) and len(set(labels)) == len(labels)
            check(is_plain, "only equations without a repeated label in a term run")

    def __call__(self, call: Call, a: Numbers, b: Numbers | None = None) -> Tensor:
        check_one_type(a, b)
        call.spend(2 * NODE_WORK)
        inputs = [a] if b is None else [a, b]
        terms = [_label(term, x) for term, x in zip(self._terms, inputs, strict=True)]
        result = self._result.replace("...", _among(_UNNAMED, "".join(terms)))
        if b is None:
            return _arrange(call, a, terms[0], result)
        both = _among(terms[0], terms[1])
        stack, summed = _among(both, result), _without(both, result)
        rows, columns = (_without(_among(term, result), both) for term in terms)
        a = _arrange(call, a, terms[0], stack + rows + summed)
        b = _arrange(call, b, terms[1], stack + summed + columns)
        lead = 1 + len(stack)
        heights, depths = a.shape[lead : lead + len(rows)], a.shape[lead + len(rows) :]
        widths = b.shape[lead + len(summed) :]
        check(b.shape[lead:] == depths + widths, "the factors do not fit each other")
        a = a.reshape(*a.shape[:lead], prod(heights), prod(depths))
        y = by_stacks(call, a, b.reshape(*b.shape[:lead], prod(depths), prod(widths)))
        y = y.reshape(y.shape[:lead] + heights + widths)
        return _arrange(call, y, stack + rows + columns, result)


def _scale(call: Call, x: Tensor, factor: float) -> Tensor:
    if factor == 1:
        return x
    call.make_like(x, PRODUCT_WORK)
    return x * factor


def _label(term: str, x: Tensor) -> str:
    unnamed = x.ndim - 1 - len(term.replace("...", ""))
    labels = term.replace("...", _UNNAMED[RANK_MAX - unnamed :])
    check(len(labels) == x.ndim - 1, "an input does not fit the equation")
    return labels


def _among(labels: str, others: str) -> str:
    return "".join(label for label in labels if label in others)


def _without(labels: str, others: str) -> str:
    return "".join(label for label in labels if label not in others)


def _arrange(call: Call, x: Tensor, labels: str, wanted: str) -> Tensor:
    """Add up along the axes that are not wanted, and order the others."""
    call.make_like(x)
    if axes := tuple(1 + labels.index(label) for label in _without(labels, wanted)):
        x, labels = total(call, x, axes).squeeze(axes), _among(labels, wanted)
    return x.transpose(0, *(1 + labels.index(label) for label in wanted))
