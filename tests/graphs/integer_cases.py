"""Seeded products and convolutions of 8-bit integers, beside their definitions in int64.

As a program, it checks them on the processor that Numba compiles for, and names its kernel.
"""

from dataclasses import replace
from itertools import product
from random import Random

import numpy as np

from compute.exact.graph.form import Tensor
from compute.exact.graph.loops import Loops, reference
from compute.exact.graph.program import Program
from tests.graphs.building import one_node, run_together

OCTETS = (np.uint8, np.int8)
ROWS = 2
HEIGHTS, DEPTHS, WIDTHS = (1, 5, 6, 53), (1, 7, 64, 258, 515), (1, 8, 17, 64, 150)
GROUPS = [(1, 3, 16), (1, 37, 70), (1, 5, 1), (2, 1, 3), (3, 32, 35), (4, 6, 16), (19, 1, 1)]
"""Their number, with the inputs and the outputs of each."""


def octets(random: Random, dtype: type, *shape: int) -> Tensor:
    """Half of them are extremes, whose pairs of products fit no short."""
    limits, size = np.iinfo(dtype), int(np.prod(shape))
    values = np.frombuffer(random.randbytes(2 * size), "<i2").astype(np.int64) >> 7
    return (values + 128 + limits.min).clip(limits.min, limits.max).astype(dtype).reshape(shape)


def run_node(loops: Loops, name: str, x: Tensor, w: Tensor, *zeros: Tensor, **options) -> Tensor:
    """Feed x and its zero point, for several rows. The weights are constants."""
    graph = one_node(name, w, zeros[1], fed=2, **options)
    (node,) = graph.nodes
    graph = replace(graph, nodes=(replace(node, inputs=(0, 2, 1, 3)),))
    return np.stack([it.outputs[0] for it in run_together(Program(graph, loops), [x, zeros[0]])])


def check_product(loops: Loops, seed: int) -> None:
    random = Random(seed)
    left, right = random.choices(OCTETS, k=2)
    height, depth, width = (random.choice(own) for own in (HEIGHTS, DEPTHS, WIDTHS))
    a, b = octets(random, left, ROWS, 2, height, depth), octets(random, right, depth, width)
    a_shape = random.choice([(1, 1, 1), (1, height, 1), (2, height, 1), (1, 1, depth)])
    b_shape = random.choice([(), (width,), (width,), (depth, 1)])
    a_zero, b_zero = octets(random, left, ROWS, *a_shape), octets(random, right, *b_shape)
    b_zero = b_zero if seed % 3 else np.zeros_like(b_zero)
    right = (a.astype(np.int64) - a_zero) @ (b.astype(np.int64) - b_zero)
    assert np.array_equal(run_node(loops, "MatMulInteger", a, b, a_zero, b_zero), right), seed


def check_convolution(loops: Loops, seed: int) -> None:
    random = Random(seed)
    left, right = random.choices(OCTETS, k=2)
    group, inputs, outputs = random.choice(GROUPS)
    kernel, strides, dilations = ([random.randint(1, 3) for _ in range(2)] for _ in range(3))
    pads = [random.randint(0, 2) for _ in range(4)]
    x, x_zero = octets(random, left, ROWS, 2, group * inputs, 7, 9), octets(random, left, ROWS)
    w = octets(random, right, group * outputs, inputs, *kernel)
    w_zero = octets(random, right, random.choice([1, len(w)]))
    options = {"group": group, "strides": strides, "dilations": dilations, "pads": pads}
    y = run_node(loops, "ConvInteger", x, w, x_zero, w_zero, **options)
    x = x.astype(np.int64) - x_zero.reshape(-1, 1, 1, 1, 1)
    x = np.pad(x, [(0, 0)] * 3 + [pads[0::2], pads[1::2]])
    x = x.reshape(ROWS, 2, group, inputs, *x.shape[3:])
    w = (w.astype(np.int64) - w_zero.reshape(-1, 1, 1, 1)).reshape(group, outputs, inputs, *kernel)
    right = 0
    for i, j in product(*map(range, kernel)):
        seen = x[..., i * dilations[0] :: strides[0], j * dilations[1] :: strides[1]]
        seen = seen[..., : y.shape[-2], : y.shape[-1]]
        right += np.einsum("rbgchw,goc->rbgohw", seen, w[..., i, j])
    assert np.array_equal(y, np.reshape(right, y.shape)), seed


def check_quantizing(loops: Loops, seed: int) -> None:
    random, rng = Random(seed), np.random.default_rng(seed)
    shape = 3, random.choice([0, 1, 15, 16, 17, 600])
    halves = rng.integers(-255, 256, shape) / 2
    x = random.choice([halves, abs(halves), -abs(halves), rng.normal(size=shape)])
    x = (x * random.choice([0, 1, 1, 1e-45, 1e-42, 2e36])).astype(np.float32)
    x[1, -1:] = random.choice([np.nan, np.inf, -np.inf, -0.0, 3e38])
    with np.errstate(all="ignore"):
        for own, right in zip(loops.quantize(x), reference.quantize(x), strict=True):
            np.testing.assert_array_equal(own, right, strict=True, err_msg=str(seed))


def check_all(loops: Loops) -> None:
    for seed in range(60):
        check_product(loops, seed)
        check_convolution(loops, seed)
        check_quantizing(loops, seed)
        check_quantizing(loops, 60 + seed)


if __name__ == "__main__":
    from compute.exact.graph.loops import compiled, integers

    chosen = integers.choose_words()
    for words in (integers.QUADS, integers.PAIRS):
        integers.choose_words = lambda words=words: words
        check_all(compiled)
    print(chosen.multiply.__qualname__)
