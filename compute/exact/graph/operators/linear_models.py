"""Linear models and support vector machines."""

from typing import Any, Final, Literal, TypeAlias

import numpy as np

from compute.exact.compiling import compiled
from compute.exact.graph import doubles
from compute.exact.graph.calls import Call
from compute.exact.graph.form import Tensor
from compute.exact.graph.meter import CALL_WORK, PRODUCT_WORK, check
from compute.exact.graph.operands import charge_functions
from compute.exact.graph.registry import Flag, Numbers, Singles, Texts, operator
from compute.exact.graph.tables.lists import Longs, check_lists, check_range, one_of
from compute.exact.graph.tables.scores import (
    Transform,
    Vectors,
    as_matrix,
    as_samples,
    best_labels,
    check_transform,
    transform,
)

KernelType: TypeAlias = Literal["LINEAR", "POLY", "RBF", "SIGMOID"]

_DEGREE_MAX: Final = 32
_PROBABILITY_MIN: Final = 1e-7
_ROUNDS_MAX: Final = 100
_TOLERANCE: Final = 0.005
"""These three are LIBSVM's. Its iteration stops early, so other values give other results."""


@operator("LinearClassifier", outputs_max=2)
class LinearClassifier:
    def __init__(
        self,
        call: Call,
        *,
        coefficients: Singles,
        intercepts: Singles,
        classlabels_ints: Longs | None = None,
        classlabels_strings: Texts | None = None,
        multi_class: int = 0,
        post_transform: Transform = "NONE",
    ) -> None:
        del multi_class
        self._labels = one_of(classlabels_ints, classlabels_strings)
        why = "each of two or more classes needs its own coefficients and intercept"
        check(intercepts.size == len(self._labels) > 1, why)
        self._vectors = Vectors(call, coefficients, intercepts.size)
        self._intercepts, self._transform = intercepts.ravel(), post_transform

    def __call__(self, call: Call, x: Numbers) -> tuple[Tensor, Tensor]:
        scores = (self._vectors.products(call, as_samples(x)) + self._intercepts).astype(np.float32)
        return best_labels(call, self._labels, scores), transform(call, self._transform, scores)


@operator("LinearRegressor")
class LinearRegressor:
    def __init__(
        self,
        call: Call,
        *,
        coefficients: Singles,
        intercepts: Singles | None = None,
        targets: int = 1,
        post_transform: Transform = "NONE",
    ) -> None:
        self._vectors, self._transform = Vectors(call, coefficients, targets), post_transform
        self._intercepts = one_of(intercepts, default=np.zeros(targets, np.float32))
        # For a model without intercepts, skl2onnx writes a single zero.
        is_fitting = len(self._intercepts) == targets or self._intercepts[:2].tolist() == [0]
        check(is_fitting, "each target needs one intercept")
        check_transform(post_transform, targets)

    def __call__(self, call: Call, x: Numbers) -> Tensor:
        scores = self._vectors.products(call, as_samples(x)) + self._intercepts
        return transform(call, self._transform, scores)


class _Kernel:
    """Compares samples with support vectors."""

    def __init__(self, kind: KernelType, parameters: Tensor | None, vectors: Vectors) -> None:
        parameters = one_of(parameters, default=np.zeros(3))
        check(len(parameters) == 3, "a kernel has three parameters")
        self._gamma, self._offset, degree = parameters.tolist()
        why = f"the degree must be a whole number up to {_DEGREE_MAX}"
        check(kind != "POLY" or degree in range(_DEGREE_MAX + 1), why)
        self._kind, self._vectors = kind, vectors
        self._degree = int(degree) if kind == "POLY" else 0

    def compare(self, call: Call, x: Tensor) -> Tensor:
        measure = self._vectors.distances if self._kind == "RBF" else self._vectors.products
        y = measure(call, as_samples(x))
        if self._kind == "LINEAR":
            return y
        charge_functions(call, y.shape[1:])
        if self._kind == "RBF":
            return doubles.exp(-self._gamma * y)
        y = self._gamma * y + self._offset
        if self._kind == "SIGMOID":
            return doubles.tanh(y)
        call.make_like(y, self._degree * PRODUCT_WORK)
        power: Tensor = np.ones_like(y)
        for _ in range(self._degree):
            power *= y
        return power


@operator("SVMRegressor")
class SvmRegressor:
    def __init__(
        self,
        call: Call,
        *,
        n_supports: int,
        support_vectors: Singles,
        coefficients: Singles,
        rho: Singles,
        kernel_type: KernelType = "LINEAR",
        kernel_params: Singles | None = None,
        one_class: Flag = 0,
        post_transform: Literal["NONE"] = "NONE",
    ) -> None:
        check(coefficients.size == n_supports and rho.size == 1, "the coefficients do not fit")
        vectors = Vectors(call, support_vectors, n_supports)
        self._kernel = _Kernel(kernel_type, kernel_params, vectors)
        self._coefficients, self._rho = Vectors(call, coefficients, 1), rho.ravel()
        self._is_sign, self._transform = one_class, post_transform

    def __call__(self, call: Call, x: Numbers) -> Tensor:
        y = self._coefficients.products(call, self._kernel.compare(call, x)) + self._rho
        return transform(call, self._transform, np.where(y > 0, 1, -1) if self._is_sign else y)


@operator("SVMClassifier", outputs_max=2)
class SvmClassifier:
    """Each pair of classes has a score and a vote. The votes decide, also against probabilities."""

    def __init__(
        self,
        call: Call,
        *,
        vectors_per_class: Longs,
        support_vectors: Singles,
        coefficients: Singles,
        rho: Singles,
        classlabels_ints: Longs | None = None,
        classlabels_strings: Texts | None = None,
        kernel_type: KernelType = "LINEAR",
        kernel_params: Singles | None = None,
        prob_a: Singles | None = None,
        prob_b: Singles | None = None,
        post_transform: Literal["NONE"] = "NONE",
    ) -> None:
        self._labels = one_of(classlabels_ints, classlabels_strings)
        check_lists(self._labels, vectors_per_class)
        check_range(vectors_per_class, coefficients.size + 1, "vector")
        classes, count = len(self._labels), int(vectors_per_class.sum())
        check(classes > 1 and rho.shape == (classes * (classes - 1) // 2,), "rho does not fit")
        self._slopes, self._offsets = (one_of(it, default=rho[:0]) for it in (prob_a, prob_b))
        if len(self._slopes) or len(self._offsets):
            check_lists(rho, self._slopes, self._offsets)
        call.make((classes, classes), 16, 4 * PRODUCT_WORK)
        self._kernel = _Kernel(kernel_type, kernel_params, Vectors(call, support_vectors, count))
        self._cuts, self._pairs = vectors_per_class.cumsum()[:-1], np.triu_indices(classes, 1)
        parts = np.split(coefficients.reshape(classes - 1, count), self._cuts, axis=1)
        self._coefficients = [Vectors(call, part, classes - 1) for part in parts]
        self._rho, self._transform = rho, post_transform

    def __call__(self, call: Call, x: Numbers) -> tuple[Tensor, Tensor]:
        kernels, classes = self._kernel.compare(call, x), len(self._labels)
        call.make((kernels.shape[1], classes, classes), 48, 8 * PRODUCT_WORK)
        call.spend(40 * CALL_WORK)
        parts = zip(self._coefficients, np.split(kernels, self._cuts, axis=-1), strict=True)
        sums = np.stack([own.products(call, part) for own, part in parts], axis=-2)
        first, second = self._pairs
        scores = sums[..., first, second - 1] + sums[..., second, first] + self._rho
        labels = best_labels(call, self._labels, (self._by_pairs(scores > 0) > 0).sum(axis=-1))
        if len(self._slopes):
            scores = self._probabilities(call, scores)
        elif classes == 2:
            scores = np.concatenate((-scores, scores), axis=-1)
        return labels, transform(call, self._transform, scores)

    def _by_pairs(self, shares: Tensor) -> Tensor:
        """Make matrices of what each class wins against each other one."""
        (first, second), classes = self._pairs, len(self._labels)
        wins = np.zeros((*shares.shape[:2], classes, classes))
        wins[..., first, second], wins[..., second, first] = shares, 1.0 - shares
        return wins

    def _probabilities(self, call: Call, scores: Tensor) -> Tensor:
        classes, shape = len(self._labels), scores.shape[:2]
        charge_functions(call, scores.shape[1:])
        call.make((shape[1], classes, classes), 24, _ROUNDS_MAX * PRODUCT_WORK)
        shares = doubles.sigmoid(-(scores * self._slopes + self._offsets))
        wins = self._by_pairs(
            np.minimum(np.maximum(shares, _PROBABILITY_MIN), 1 - _PROBABILITY_MIN)
        )
        q = (-wins * wins.swapaxes(2, 3)).reshape(*shape, classes * classes)
        q[..., :: classes + 1] = np.add.accumulate(wins * wins, axis=2)[:, :, -1]
        p = np.full((shape[0] * shape[1], classes), 1 / classes)
        loop: Any = _couple
        couple = loop if call.loops.IS_COMPILED else loop.py_func
        couple(as_matrix(q, np.float64).reshape(-1, classes, classes), p, np.empty(classes))
        return p.reshape(*shape, classes)


@compiled
def _couple(matrices: Tensor, probabilities: Tensor, gradient: Tensor) -> None:
    """Minimise pᵀQp over probabilities, one class at a time: LIBSVM's pairwise coupling."""
    classes = len(gradient)
    for sample in range(len(matrices)):
        q, p = matrices[sample], probabilities[sample]
        for _ in range(_ROUNDS_MAX):
            loss, is_far = 0.0, False
            for i in range(classes):
                gradient[i] = 0.0
                for j in range(classes):
                    gradient[i] += q[i, j] * p[j]
                loss += p[i] * gradient[i]
            for i in range(classes):
                is_far |= abs(gradient[i] - loss) >= _TOLERANCE / classes
            if not is_far:
                break
            for i in range(classes):
                step = (loss - gradient[i]) / q[i, i]
                shrink = 1.0 / (1.0 + step)
                loss = (loss + step * (step * q[i, i] + 2.0 * gradient[i])) * shrink * shrink
                p[i] += step
                for j in range(classes):
                    gradient[j] = (gradient[j] + step * q[i, j]) * shrink
                    p[j] *= shrink
