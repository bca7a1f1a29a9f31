"""The noise is normal, secret and never used twice. The clip bounds every row."""

import math
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from compute.privacy import discrete
from compute.privacy.dp_sgd import (
    GRID_STEPS,
    NOISE_CELLS_MAX,
    PROVEN_STEPS,
    DpSgd,
    add_noise,
    bound_rows,
    secret_normals,
    with_proof,
    with_stock,
)
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION, Protection

# The fixture `repeatable_training` seeds the keys, so these statistics cannot fail by chance.
COUNT = 400_001


def test_the_noise_is_standard_normal() -> None:
    normals = secret_normals(COUNT)
    assert (normals.shape, normals.dtype) == ((COUNT,), np.float32)
    for bound in (-3.5, -2, -1, -0.3, 0, 0.3, 1, 2, 3.5):
        share = (1 + math.erf(bound / math.sqrt(2))) / 2
        deviation = math.sqrt(share * (1 - share) / COUNT)
        assert abs((normals < bound).mean() - share) < 6 * deviation, bound
    # These share their radius and their angle.
    cosines, sines = normals[: COUNT // 2], normals[COUNT // 2 + 1 :]
    assert abs(np.corrcoef(cosines, sines)[0, 1]) < 0.015
    assert abs(np.corrcoef(cosines**2, sines**2)[0, 1]) < 0.015


def test_each_draw_has_a_key_of_256_bits_from_the_system(monkeypatch: pytest.MonkeyPatch) -> None:
    keys = [bytes(32), bytes(31) + b"\1", bytes(32)]
    monkeypatch.setattr(discrete, "os", SimpleNamespace(urandom=lambda size: keys.pop()[:size]))
    first, other, again = (secret_normals(100) for _ in range(3))
    assert np.array_equal(first, again)
    assert not (first == other).any()


@pytest.mark.parametrize("size", [1000, NOISE_CELLS_MAX, 2 * NOISE_CELLS_MAX + 1000])
def test_every_step_and_component_gets_noise_of_its_own(size: int) -> None:
    dp_sgd, rows = with_stock(DpSgd(clip=2, noise=0.5)), 16
    steps = np.full((40, size), 0.25, np.float32)
    for gradient in steps:
        add_noise(dp_sgd, gradient, rows)
    noise = (steps - 0.25) * rows
    np.testing.assert_allclose(noise[:, -1000:].std(), 1, atol=0.03)
    assert np.array_equal(noise * GRID_STEPS, np.rint(noise * GRID_STEPS))
    starts = np.concatenate([noise[:, at : at + 8] for at in range(0, size, NOISE_CELLS_MAX)])
    assert len(np.unique(starts, axis=0)) == len(starts)


@pytest.mark.parametrize(
    ("taken", "signal"), [(1e-30, 5.0), (3.0, 1.0), (1e18, 1e-19), (1e25, 1e-24), (1e25, 0.0)]
)
def test_no_magnitude_hides_a_row_from_the_clip(taken: float, signal: float) -> None:
    inputs, signals = np.full((1, 4), taken, np.float32), np.full((1, 3), signal, np.float32)
    with np.errstate(over="ignore", invalid="ignore"):
        bound_rows(DpSgd(clip=0.01), [inputs], [signals])
    gradient = np.outer(signals.astype(np.float64), np.append(inputs.astype(np.float64), 1))
    assert np.linalg.norm(gradient) <= 0.01 * (1 + 1e-5)


def test_the_protection_of_a_task_gives_its_dp_sgd() -> None:
    assert DpSgd.of(DEFAULT_PROTECTION) == DpSgd()
    assert DpSgd.of(Protection(500_000_000, 0)) == DpSgd(0.5, 0)
    assert DpSgd.of(NO_PROTECTION) is None


@pytest.mark.parametrize("components", [COUNT, 10**12])
def test_proven_noise_is_whole_steps_and_also_covers_the_rounding(components: int) -> None:
    proven, rows = with_proof(DpSgd(clip=2, noise=4), components), 16
    steps = with_stock(proven).normals(1000) * PROVEN_STEPS
    assert np.array_equal(steps, np.rint(steps))
    gradient = np.full(COUNT // 10, 3, np.float32)
    add_noise(proven, gradient, rows)
    assert gradient.mean() == pytest.approx(3, abs=0.03)
    one = np.zeros(1, np.float32)
    add_noise(replace(proven, normals=np.ones), one, rows)
    assert gradient.std() == pytest.approx(one[0], rel=0.05)
    deviation = float(one[0]) * rows
    needed = 4 * (2 + deviation / PROVEN_STEPS * components**0.5 / 2)
    assert needed < deviation < 1.002 * needed
