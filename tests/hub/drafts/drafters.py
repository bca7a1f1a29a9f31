"""Drafters that know the answer, lie or fail, and prices that make a writer use them."""

import random
from contextlib import suppress

import numpy as np

from compute.answers.drafts.drafter import Guess
from compute.answers.drafts.pacing import Pacing, StepPrices
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.sampling import restrict
from p2p_aios.errors import Invalid


def make_rows_free(monkeypatch):
    """Then every guess gets a row, whatever the clock says."""
    prices = lambda _pacing, _texts, most: StepPrices(0.0, np.zeros(most + 1))  # noqa: E731
    monkeypatch.setattr(Pacing, "quote", prices)


def count_passes(monkeypatch):
    """The pieces of each pass, by its decoder."""
    passes, extend = {}, Decoder.extend

    def counting(decoder, pieces, *others):
        passes.setdefault(decoder, []).append([list(piece) for piece in pieces])
        return extend(decoder, pieces, *others)

    monkeypatch.setattr(Decoder, "extend", counting)
    return passes


class Oracle:
    """It has the model itself, and is always right."""

    priors = (1.0,)

    def __init__(self, decoder):
        self._decoder = decoder

    def guess(self, drafts):
        return [Guess(self._choose(draft)) for draft in drafts]

    def _choose(self, draft):
        logits = self._decoder.next_logits(draft.tokens.tolist(), KeyValueCache())
        if draft.allowed is not None:
            logits = restrict(logits, draft.allowed)
        return draft.sampling.choose(draft.sampling.adjust(logits, draft.tokens), len(draft.tokens))


class Stutterer:
    """It always guesses one token."""

    priors = (1.0,)

    def __init__(self, token):
        self._token = token

    def guess(self, drafts):
        return [Guess(self._token)] * len(drafts)


class Saboteur:
    """Mostly right, so that its drafts are long. In between it does all the harm that it can."""

    priors, token_bytes = (0.99,), 0

    def __init__(self, decoder, seed):
        self._oracle, self._random = Oracle(decoder), random.Random(seed)
        self._vocabulary = decoder.architecture.vocabulary

    def catch_up(self, _given=None):
        if self._random.random() < 0.05:
            raise self._random.choice([MemoryError(), KeyError(), Invalid("pass_overflow", "")])

    release = clear = catch_up

    def guess(self, drafts):
        self.catch_up()
        guesses = [self._spoil(guess) for guess in self._oracle.guess(drafts)]
        for draft in drafts:
            for array in (draft.tokens, draft.allowed):
                with suppress(ValueError, TypeError):
                    array[:] = 1
        drafts.clear()
        return self._random.choice([None, guesses[1:], guesses * 99, *[guesses] * 60])

    def _spoil(self, guess):
        wrong = Guess(self._random.randrange(self._vocabulary))
        unfit = [Guess(token) for token in (-1, self._vocabulary, 1 << 70, 1.5, "a", [1] * 99)]
        unfit += [Guess(1, 1), Guess(1, -1), 7, None]
        return self._random.choices([guess, wrong, self._random.choice(unfit)], [20, 3, 1])[0]
