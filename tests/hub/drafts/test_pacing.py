"""The length of drafts follows what they gain, with a clock that only the given costs move."""

import random
from types import SimpleNamespace

import pytest

from compute.answers.drafts.drafter import Guess
from compute.answers.drafts.speculator import Speculator
from compute.exact.transformer.decoder import KeyValueCache
from compute.exact.transformer.sampling import TokenSampling

RIGHT, WRONG = 1, 2


def wide(rows):
    """Milliseconds of a pass that waits for memory up to four rows."""
    return 35 + 5 * max(0, rows - 4)


def narrow(rows):
    return 3 + 32 * rows


class Machine:
    """It poses as the decoder, the draft model and the clock. Every true token is RIGHT."""

    architecture = SimpleNamespace(vocabulary=3)
    priors, token_bytes = (0.5, 0.5), 0

    def __init__(self, pass_ms, shares=(0.75,), guess_ms=4, noise=0.0):
        """shares: of right guesses, for each grade."""
        self.pass_ms, self.shares, self.guess_ms, self._noise = pass_ms, shares, guess_ms, noise
        self._now_ms, self._rows, self._random = 0.0, [], random.Random(0)
        self._speculator = Speculator(self, (), [self], lambda: self._now_ms / 1000)

    def measure(self, chats=1, steps=300):
        """The time against that without drafts, and the drafted rows for each chat and step."""
        began_ms, self._rows, tokens = self._now_ms, [], 0
        for _ in range(steps):
            texts = {number: self._text() for number in range(chats)}
            for number, _ in self._speculator.step(texts):
                texts[number].tokens.append(RIGHT)
                tokens += 1
        plain_ms = self.pass_ms(chats) * (1 + self._noise) * tokens / chats
        return (self._now_ms - began_ms) / plain_ms, sum(self._rows) / steps / chats - 1

    def extend(self, _pieces, _caches, wanted):
        self._rows.append(sum(wanted))
        self._spend(self.pass_ms(sum(wanted)))
        return iter([None] * sum(wanted))

    def guess(self, drafts):
        self._spend(self.guess_ms * (3 + len(drafts)) / 4)
        grades = [self._random.randrange(len(self.shares)) for _ in drafts]
        are_right = [self._random.random() < self.shares[grade] for grade in grades]
        pairs = zip(are_right, grades, strict=True)
        return [Guess(RIGHT if is_right else WRONG, grade) for is_right, grade in pairs]

    def catch_up(self, _given=None):
        pass

    release = clear = catch_up

    def _spend(self, ms):
        self._now_ms += ms * (1 + self._noise * self._random.expovariate(1))

    @staticmethod
    def _text():
        given = {"sampling": TokenSampling(), "cache": KeyValueCache()}
        return SimpleNamespace(tokens=[RIGHT], end=99, caller=None, grammar=None, **given)


@pytest.mark.parametrize("noise", [0, 0.2])
def test_drafts_come_near_the_best_fixed_length(noise):
    best = min((wide(n + 1) + 4 * n) * 0.25 / (1 - 0.75 ** (n + 1)) for n in range(9)) / wide(1)
    ratio, rows = Machine(wide, noise=noise).measure(steps=600)
    assert ratio < 1.1 * best < 0.55
    assert 2 < rows < 4


def test_drafts_are_longer_the_more_of_them_are_right():
    rows = [Machine(wide, (share,)).measure()[1] for share in (0.05, 0.4, 0.75, 0.99)]
    assert rows[0] < 0.5 < rows[1] < rows[2] < 6 < rows[3]


def test_a_draft_stops_where_the_drafter_is_unsure():
    assert Machine(wide, (0.98, 0.02)).measure()[0] < 0.95 * Machine(wide, (0.5,)).measure()[0]


@pytest.mark.parametrize(
    ("bad", "chats"),
    [({"pass_ms": narrow}, 1), ({"shares": (0.0,)}, 1), ({"guess_ms": 60}, 1), ({}, 24)],
)
def test_drafts_fade_where_they_lose_and_come_back(bad, chats):
    machine = Machine(wide)
    good = {name: getattr(machine, name) for name in bad}
    machine.measure()
    vars(machine).update(bad)
    machine.measure(chats)
    ratio, rows = machine.measure(chats)
    assert (ratio < 1.03, rows < 0.3) == (True, True), (ratio, rows)
    vars(machine).update(good)
    machine.measure()
    assert machine.measure()[0] < 0.56


def test_a_draft_model_leaves_chats_alone_for_which_it_would_gain_little():
    rows = [Machine(wide).measure(chats)[1] for chats in (2, 8)]
    assert rows[0] > 0.9 > 0.05 > rows[1]


def test_old_times_do_not_outlast_a_long_context():
    machine = Machine(lambda rows: 3 * wide(rows))
    machine.measure()
    machine.pass_ms = wide
    assert machine.measure(steps=60)[0] < 0.6
