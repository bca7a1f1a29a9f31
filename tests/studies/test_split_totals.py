"""One partner of three sites cannot split a total into the terms of the other two.

The partner subtracts its own term, which leaves nA·a + nB·b. Modulo nA + nB that is nA·(a - b).
Here it even knows both counts, which it would otherwise have to search for.
"""

import math
from fractions import Fraction
from itertools import product
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest

from compute.flower.array_files import write_arrays
from compute.flower.metrics import average_metrics, measure_metrics, round_mean
from compute.privacy.sums import weigh_update
from compute.studies.kinds.fedavg.algorithm import ALGORITHM
from compute.studies.regression.cross_products import cross_products
from compute.studies.regression.design import read_scale, sum_scale
from compute.studies.ring import unpack_vector
from compute.studies.rounds import course, dither
from compute.studies.rounds.optimizers import JointMomentum
from compute.studies.rounds.training import TRAINED, LocalReply, Verdict
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from tests.studies.local import begin, rows_of

SHARES = (2003, 3100, 2500)
SIZES = {"wide integers": 3000, "lanes": 70_000}
GUESSED_MAX = 0.05
"""With changes of dozens of steps, the mean alone gives about a value in a hundred."""


def split(rest, first, second):
    """rest: first × a + second × b, in steps. Returns a and b."""
    common, rest = np.gcd(first, second), np.rint(rest).astype(np.int64)
    rest, first, total = rest // common, first // common, (first + second) // common
    apart = (rest % total * pow(int(first), -1, int(total)) + total // 2) % total - total // 2
    b = (rest - first * apart) // total
    return b + apart, b


@pytest.fixture
def opened(monkeypatch):
    """Gets what a partner opens in each round: the old weights, and the unrounded mean."""
    seen, finish = [], course.Round.finish

    def watch(self, packed=b"", lanes=None):
        if averaging := self.averaging:
            wide = unpack_vector(averaging.layout, packed)[len(averaging.scales) :]
            words, olds, means = np.fromfile(lanes, "<i4"), [], []
            for scale in averaging.scales:
                olds.append(old := scale.block.read(averaging.weights))
                total, words = np.split(words, [scale.lanes * scale.block.count])
                is_exact = scale.block.is_exact
                means.append(scale.from_wide(wide) if is_exact else scale.from_lanes(old, total))
            seen.append((np.concatenate(olds), np.concatenate(means)))
        return finish(self, packed, lanes)

    monkeypatch.setattr(course.Round, "finish", watch)
    return seen


@pytest.fixture(params=["dithered", "plain"])
def is_dithered(request, monkeypatch):
    """Without the dither the split must succeed, or these tests would show nothing."""
    if request.param == "plain":
        monkeypatch.setattr(dither, "_WIDTH", 0.0)
        monkeypatch.setattr(dither, "_ROUNDED_STEPS", 0)
    return request.param == "dithered"


def average(folder, old, replies, shares=SHARES):
    """old, replies: named arrays. Returns those after one round."""

    def work(rows, turn):
        write_arrays(turn.folder / TRAINED, replies[rows.site])
        return LocalReply(shares[rows.site] if turn.trains else 0, [0])

    training = SimpleNamespace(
        rounds=1,
        start=old,
        optimizer=JointMomentum(),
        layout=((1, 16),),
        keeps_mean=False,
        ends_with_all=False,
        work=work,
        judge=lambda *_: Verdict(),
    )
    sites = [SiteRows(None, {}, 0, 0)] * len(replies)
    return course.run_locally(training, sites, folder).weights.load_all()


GRIDS = {
    "float16": ("f2", 10),
    "float32": ("f4", 23),
    "bfloat16 in float32": ("f4", 7),
    "float16 in float32": ("f4", 10),
    "float32 in float64": ("f8", 23),
    "integers": ("i4", None),
}


def draw_weights(grid, size, sites=3):
    """The old weights, their steps, and each site's change in steps."""
    chance, (kind, bits) = np.random.default_rng(0), GRIDS[grid]
    changes = chance.integers(-40, 41, (sites, size))
    if bits is None:
        return chance.integers(-1000, 1000, size).astype(kind), np.ones(size), changes
    steps = 2.0 ** chance.integers(-bits - 8, -bits, size)
    mantissas = chance.integers((1 << bits) + 42, (2 << bits) - 42, size)
    return (mantissas * steps * chance.choice([-1, 1], size)).astype(kind), steps, changes


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("grid", GRIDS)
def test_a_partner_cannot_split_the_arrays(tmp_path, opened, is_dithered, grid, size):
    old, steps, changes = draw_weights(grid, size)
    replies = [{"w": (old + change * steps).astype(old.dtype)} for change in changes]
    joint = average(tmp_path, {"w": old}, replies)["w"]
    ((_, mean),) = opened
    moved = (mean - old) / steps
    a, b = split(moved * sum(SHARES) - SHARES[2] * changes[2], *SHARES[:2])
    found = np.mean((a == changes[0]) & (b == changes[1]))
    assert found < GUESSED_MAX if is_dithered else found > 0.5
    errors = moved - np.average(changes, 0, SHARES)
    assert np.abs(errors).max() <= (len(SHARES) / 2 + 40 / 64 if GRIDS[grid][1] == 23 else 1 / 2)
    assert abs(errors.mean()) < 0.02
    assert joint.dtype == old.dtype


@pytest.mark.parametrize("hidden", [[32, 16], [128, 64]], ids=SIZES)
def test_a_partner_cannot_split_a_network(opened, is_dithered, monkeypatch, hidden):
    chance, frames, turns = np.random.default_rng(0), [], []
    for place, count in enumerate(SHARES):
        x = chance.normal(place / 2, 1, (count, 6)).round(3)
        frames.append(pd.DataFrame(x, columns=[*"abcdef"]).assign(ill=(x[:, 0] > x[:, 1]) * 1))
    encode = course.Round.encode

    def watch(self, vector):
        turns.append((int(self._reply.share), self._trained._file.load("weights")))
        return encode(self, vector)

    monkeypatch.setattr(course.Round, "encode", watch)
    settings = ALGORITHM.make("ill", hidden=hidden, rate=0.00001, rounds=1)
    study = begin(ALGORITHM, settings, 3, DisclosureRules(allows_averaging=True))
    list(study.run_locally([rows_of(frame, ALGORITHM.needs(settings)) for frame in frames]))
    ((old, mean),), (shares, trained) = opened, zip(*turns, strict=True)
    changes = (np.array(trained) - old) * 2**24
    a, b = split((mean - old) * 2**24 * sum(shares) - shares[2] * changes[2], *shares[:2])
    is_changed = (changes[0] != 0) & (changes[1] != 0)
    found = ((a == changes[0]) & (b == changes[1]))[is_changed].mean()
    assert found < GUESSED_MAX if is_dithered else found > 0.5


@pytest.mark.parametrize(
    ("grid", "size"),
    [("float32", 3000), *product(["float16", "integers"], SIZES.values())],
)
@pytest.mark.parametrize("shares", [SHARES, (1, 2**40), [7] * 12], ids=["3", "uneven", "12"])
def test_a_value_on_which_all_sites_agree_comes_back_to_the_bit(tmp_path, grid, size, shares):
    old, steps, (change,) = draw_weights(grid, size, 1)
    if grid == "float32":  # Its small changes are rounded.
        old, change = old * np.float32(1.1), 0 * change
    new = (draw_weights(grid, size, 1)[0] + change * steps).astype(old.dtype)
    replies = [{"w": new, "site": np.array([float(site)])} for site in range(len(shares))]
    joint = average(tmp_path, {"w": old, "site": np.zeros(1)}, replies, shares)
    assert joint["w"].tobytes() == new.tobytes()


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("kind", ["b1", "u1", "i8", "f2", "f4"])
@pytest.mark.parametrize("values", [(0, 1), (1, 0)], ids=["set", "cleared"])
def test_flags_that_all_sites_change_alike_keep_their_type(tmp_path, kind, size, values):
    old, new = ({"w": np.full(size, value, kind)} for value in values)
    joint = average(tmp_path, old, [new] * 3)["w"]
    assert (joint.dtype, joint.tolist()) == (np.dtype(kind), new["w"].tolist())


def test_whole_numbers_in_floats_are_not_taken_for_bfloat16(tmp_path):
    weights, counts = draw_weights("bfloat16 in float32", 1000)[0], np.arange(256, dtype="f4")
    new = {"frozen": weights, "rounds": np.array([3, 129, 255], "f4")}
    joint = average(tmp_path / "a", {**new, "rounds": np.zeros(3, "f4")}, [new] * 3)
    assert (joint["rounds"].tolist(), joint["frozen"].tolist()) == (
        new["rounds"].tolist(),
        [*weights],
    )
    joint = average(tmp_path / "b", {"counts": 0 * counts}, [{"counts": counts}] * 3)
    assert joint["counts"].tolist() == counts.tolist()


def test_a_partner_cannot_turn_the_dither_of_integers_off_by_returning_floats(tmp_path):
    replies = [{"w": np.full(3, 1, "i8")}, {"w": np.full(3, 2, "f8")}]
    with pytest.raises(Invalid, match="only some sites return integers in 'w'"):
        average(tmp_path, {"w": np.zeros(3, "i8")}, replies, (1, 1))


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
def test_rounds_that_repeat_a_small_change_of_float32_show_nothing_new(tmp_path, opened, size):
    old, steps, changes = draw_weights("float32", size)
    for number in (1, 2):
        start = old + number * steps
        replies = [{"w": (start + change * steps).astype("f4")} for change in changes]
        average(tmp_path / str(number), {"w": start.astype("f4")}, replies)
    first, second = ((mean - start) / steps for start, mean in opened)
    assert first.tolist() == second.tolist() == np.rint(first).tolist()


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
def test_a_partner_cannot_split_larger_changes_of_float32(tmp_path, opened, is_dithered, size):
    changes = np.random.default_rng(0).integers(5000, 5100, (3, size))
    old, step = np.full(size, 1.5, "f4"), 2.0**-23
    average(tmp_path, {"w": old}, [{"w": (old + it * step).astype("f4")} for it in changes])
    ((_, mean),) = opened
    a, b = split((mean - old) / step * sum(SHARES) - SHARES[2] * changes[2], *SHARES[:2])
    found = np.mean((a == changes[0]) & (b == changes[1]))
    assert found < GUESSED_MAX if is_dithered else found > 0.5


def as_bfloat16(values):
    bits = np.asarray(values, "f4").view("u4")
    return ((bits + 0x8000) & 0xFFFF0000).view("f4")


def hide_narrow(case, size):
    """The old values, their steps, and those of each site, which are all in a narrow float."""
    chance = np.random.default_rng(0)
    if case == "subnormal float16":
        replies = chance.normal(0, 2e-6, (3, size)).astype("f2").astype("f4")
        return np.zeros(size, "f4"), 2.0**-24, replies
    old = as_bfloat16(chance.uniform(1.3, 1.7, size))
    replies = as_bfloat16(old + chance.uniform(-0.3, 0.3, (3, size)))
    if case == "beside float32":
        replies[:, -size // 4 :] = chance.normal(size=(3, size // 4))
    return old, 2.0**-7, replies


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("case", ["one binade", "beside float32", "subnormal float16"])
def test_a_narrow_float_is_found_whatever_its_values_are(tmp_path, opened, is_dithered, case, size):
    old, step, replies = hide_narrow(case, size)
    frozen = {"other": draw_weights("float16 in float32", 70_001)[0]} if "float16" in case else {}
    average(tmp_path, {"w": old, **frozen}, [{"w": reply, **frozen} for reply in replies])
    moved, narrow = (opened[0][1][:size] - old) / step, slice(size // 2)
    changes = (replies.astype(float) - old) / step
    a, b = split(moved * sum(SHARES) - SHARES[2] * changes[2], *SHARES[:2])
    found = np.mean(((a == changes[0]) & (b == changes[1]))[narrow])
    assert found < GUESSED_MAX if is_dithered else found > 0.5
    if case == "beside float32":
        errors = (moved - np.average(changes, 0, SHARES))[-size // 4 :] * step
        assert np.quantile(np.abs(errors), 0.99) < 1e-6


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("case", ["equal changes", "cast", "unused rows"])
def test_changes_that_a_partner_knows_do_not_tell_the_exact_rows(tmp_path, opened, case, size):
    """Weight decay changes the weights of a dead unit alike at all sites."""
    chance, known = np.random.default_rng(0), slice(size // 2)
    old, steps, _ = draw_weights("float32", size)
    replies = np.array([old + chance.integers(-500, 501, size) * steps] * 3, "f4")
    if case == "cast":
        replies = as_bfloat16([old] * 3)
    elif case == "unused rows":
        replies[:, known], replies[:, known.stop :] = old[known], 9 - old[known.stop :]
    for moved in (0, 1):
        shares = SHARES[0] + moved, SHARES[1] - moved, SHARES[2]
        average(tmp_path / str(moved), {"w": old}, [{"w": reply} for reply in replies], shares)
    first, second = (mean[known] for _, mean in opened)
    assert np.mean(first == second) > 0.99  # A cast down to a power of two is dithered.


def test_scaled_float16_values_keep_their_digits(tmp_path):
    new = np.random.default_rng(0).normal(size=3000).astype("f2").astype("f4") * np.float32(2**-30)
    joint = average(tmp_path, {"w": 0 * new}, [{"w": new}] * 3)["w"]
    assert joint == pytest.approx(new, rel=2**-11, abs=0)


def test_the_dither_repeats_but_depends_on_the_whole_reply(tmp_path, opened):
    old, steps, changes = draw_weights("float16", 3000)
    replies = [{"w": (old + change * steps).astype("f2")} for change in changes]
    average(tmp_path / "first", {"w": old}, replies)
    average(tmp_path / "again", {"w": old}, replies)
    replies[0]["w"][-1] *= 2
    average(tmp_path / "other", {"w": old}, replies)
    first, again, other = (mean for _, mean in opened)
    assert first.tolist() == again.tolist()
    assert np.mean(first == other) < GUESSED_MAX


def add_metrics(values, shares):
    terms = [measure_metrics(n, {"m": float(it)}) for it, n in zip(values, shares, strict=True)]
    return average_metrics([*map(sum, zip(*terms, strict=True))]).means["m"]


def test_a_partner_cannot_split_a_loss_of_float32():
    chance, step = np.random.default_rng(0), 2.0**-24
    losses = (1 << 23) + chance.integers(0, 1000, (200, 2))
    means = np.array([add_metrics(pair * step, SHARES[:2]) for pair in losses])
    a, b = split(means / step * sum(SHARES[:2]), *SHARES[:2])
    assert np.mean((a == losses[:, 0]) & (b == losses[:, 1])) < GUESSED_MAX
    assert means == pytest.approx(np.average(losses * step, 1, SHARES[:2]), rel=5e-7)


def test_a_published_learning_rate_does_not_show_how_the_sites_share_the_rows():
    rates = [0.01 * (1 + math.cos(math.pi * number / 20)) / 2 for number in range(20)]
    shown = [
        [round_mean(add_metrics([rate] * 2, (rows, 5103 - rows))) for rate in rates]
        for rows in range(2000, 2020)
    ]
    assert len({*map(tuple, shown)}) <= 4
    assert shown[0] == pytest.approx(rates, rel=5e-5)


def test_an_accuracy_shows_only_the_sum_of_the_correct_examples():
    """The rounding error of each site's division would tell its own count."""
    first, second = SHARES[:2]
    totals = set()
    for correct in range(1000, 2000):
        terms = [
            measure_metrics(n, {"accuracy": float(Fraction(k, n))})
            for k, n in ((correct, first), (4000 - correct, second))
        ]
        totals.add(tuple(map(sum, zip(*terms, strict=True))))
    assert len(totals) == 1


def test_a_partner_cannot_split_the_sum_of_a_learning_task():
    updates = np.random.default_rng(0).integers(-400, 401, (2, 10_000), np.int32)
    terms = [weigh_update(it, n, sum(SHARES)) for it, n in zip(updates, SHARES, strict=False)]
    a, b = split(sum(terms).astype(float) * sum(SHARES), *SHARES[:2])
    assert np.mean((a == updates[0]) & (b == updates[1])) < GUESSED_MAX


@pytest.mark.parametrize("high", [2, 100, 10**5], ids=["flags", "ages", "incomes"])
def test_the_scale_of_a_regression_does_not_show_how_the_sites_share_the_rows(high):
    values = np.random.default_rng(0).integers(0, high, 500).astype(float)
    totals = {
        tuple(map(sum, zip(sum_scale(values[:cut]), sum_scale(values[cut:]), strict=True)))
        for cut in range(1, 500)
    }
    assert totals == {tuple(sum_scale(values))}


@pytest.mark.parametrize(("mean", "spread"), [(0, 1), (1.7e9, 0.01), (0.1, 0), (-1e-30, 1e-33)])
def test_that_scale_keeps_the_digits_of_a_small_spread(mean, spread):
    values = np.random.default_rng(0).normal(mean, spread, 1000)
    exact = [*map(Fraction, values)]
    centre = sum(exact) / len(exact)
    variance = sum((value - centre) ** 2 for value in exact) / len(exact)
    found = [*map(float, read_scale(*sum_scale(values), len(values)))]
    assert found == pytest.approx([float(centre), float(variance)], rel=1e-13, abs=0)


@pytest.mark.parametrize("largest", [1, 31.9, 1e6])
def test_cross_products_are_exact_and_do_not_show_how_the_sites_share_the_rows(largest):
    x = np.random.default_rng(0).uniform(-1, 1, (5000, 3)) * [1e-9, 1, largest]
    x[:2500, 2] = largest
    columns = [[round(Fraction(value) * 2**60) for value in column] for column in x.T]
    exact = [math.sumprod(columns[a], columns[b]) << 8 for a in range(3) for b in range(a + 1)]
    for cut in (0, 1, 2003):
        parts = cross_products(x[:cut]), cross_products(x[cut:])
        assert [*map(sum, zip(*parts, strict=True))] == exact
