"""Stands between a drafter and the answers: it measures the drafter, and absorbs its faults."""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from operator import index
from typing import Final

from compute.answers.drafts.drafter import Draft, Drafter, Guess, ReadingDrafter
from compute.answers.drafts.pacing import Shares, Timings
from p2p_aios.errors import AiosError

REST_STEPS: Final = 64
"""For so many steps, a drafter that has failed is not asked."""
Clock = Callable[[], float]
log = logging.getLogger(__name__)


class GuardedDrafter:
    """No method raises, and each guess that it passes on is a token that may come."""

    def __init__(self, drafter: Drafter, vocabulary: int, clock: Clock) -> None:
        self._drafter, self._vocabulary, self._clock = drafter, vocabulary, clock
        self.reader = drafter if isinstance(drafter, ReadingDrafter) else None
        self.shares, self.timings = Shares(drafter.priors), Timings()
        self.spent_s = 0.0
        """What a reader has taken in this step."""
        self._is_caught_up = self._has_failed = False
        self._rest_steps = 0

    def begin_step(self) -> None:
        self.shares.age()
        self.timings.age()
        self.spent_s, self._is_caught_up = 0.0, False
        self._rest_steps = max(0, self._rest_steps - 1)

    def guess(self, drafts: Sequence[Draft]) -> dict[int, Guess]:
        """The guesses, by the numbers of their answers."""
        guesses: dict[int, Guess] = {}
        if self._rest_steps:
            return guesses
        began_s = self._clock()
        with self._absorbing():
            if self.reader and not self._is_caught_up:
                self._is_caught_up = True
                self.reader.catch_up(list(drafts))
            asked_s = self._clock()
            for draft, guess in zip(drafts, self._drafter.guess(list(drafts)), strict=True):
                if guess is not None:
                    guesses[draft.number] = self._check(draft, guess)
            if self.reader and guesses:
                self.timings.record(len(guesses), self._clock() - asked_s)
        if self.reader:
            self.spent_s += self._clock() - began_s
        return guesses

    def release(self, number: int) -> None:
        if self.reader:
            with self._absorbing():
                self.reader.release(number)

    def clear(self) -> None:
        if self.reader:
            with suppress(Exception):
                self.reader.clear()

    def _check(self, draft: Draft, guess: Guess) -> Guess:
        token, grade = index(guess.token), index(guess.grade)
        if not (0 <= token < self._vocabulary and 0 <= grade < len(self.shares.chances)):
            raise ValueError("a guess is out of range")
        if draft.allowed is not None and not draft.allowed[token]:
            raise ValueError("a guess is against the grammar")
        return Guess(token, grade)

    @contextmanager
    def _absorbing(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001
            # Boundary. Its message may repeat a text, so it is not logged.
            if not self._has_failed:
                who = "the draft model" if self.reader else "a drafter"
                why = error.code if isinstance(error, AiosError) else type(error).__name__
                log.warning("%s has failed (%s); answers go on without its drafts", who, why)
            self._has_failed, self._rest_steps = True, REST_STEPS
            self.clear()
