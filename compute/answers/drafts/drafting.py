"""Makes the drafts of one step, a token for each text in a round, while a gain is expected."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, Protocol

import numpy as np

from compute.answers.drafts.drafter import Draft, Guess
from compute.answers.drafts.guarding import GuardedDrafter
from compute.answers.drafts.pacing import Shares, StepPrices
from compute.exact.quantize import Int64s
from compute.exact.transformer.decoder import KeyValueCache
from compute.exact.transformer.sampling import TokenSampling
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.answers.grammar import TokenGrammar

DRAFT_TOKENS_MAX: Final = 15
"""The longest draft for one text."""
FOLLOWING_GAIN_MIN: Final = 0.1
"""The tokens that a `ReadingDrafter` must promise for each text and step, after the time of its
guess. It also reads the prompt and every token that it has not guessed, which is not measured."""
SHARED_GAIN_MIN: Final = 0.3
"""The same for several texts. If they end unevenly, the last steps are nearly empty."""


class GrowingText(Protocol):
    """What drafting needs of an answer. Its cache holds all tokens but the last."""

    tokens: list[int]
    end: int
    sampling: TokenSampling
    cache: KeyValueCache
    caller: bytes | None
    grammar: "TokenGrammar | None"

    @property
    def is_thinking(self) -> bool:
        """Whether its grammar has yet to begin."""


@dataclass(slots=True)
class _GrowingDraft:
    draft: Draft
    grammar: "TokenGrammar | None"
    """The answer's own, until a token is drafted."""
    tokens: list[int] = field(default_factory=list)
    chances: list[float] = field(default_factory=list)
    """For each token, that it and all before it are right."""
    guesses: list[list[tuple[Shares, Guess]]] = field(default_factory=list)
    """All of each round, also those that were not taken."""

    @property
    def chance(self) -> float:
        return self.chances[-1] if self.chances else 1.0

    def find_best(self) -> tuple[float, int]:
        """The likeliest guess of this round, as chance and token. Without any, the chance is 0."""
        rated = ((shares.chances[own.grade], own.token) for shares, own in self.guesses[-1])
        return max(rated, default=(0.0, 0))


class Drafting:
    def __init__(
        self, texts: Mapping[int, GrowingText], stops: Collection[int], prices: StepPrices
    ) -> None:
        """stops: the tokens that end an answer, after which no logits are needed."""
        self._stops, self._prices = stops, prices
        self._drafts = {
            number: _begin(number, text)
            for number, text in texts.items()
            if len(text.tokens) + 1 < text.end
        }
        self.price = 0.0
        """Of the drafters' time, and of the rows that were chosen."""

    def run(self, drafters: Sequence[GuardedDrafter]) -> dict[int, list[int]]:
        """The tokens that are worth a row, by the numbers of the texts."""
        growing = list(self._drafts.values())
        drafters = [own for own in drafters if not own.reader or self._is_worth_following(own)]
        while growing:
            drafted = sum(len(own.tokens) for own in self._drafts.values())
            row_price = self._prices.next_row(drafted)
            for own in growing:
                own.guesses.append([])
            for drafter in drafters:
                self._ask(drafter, growing, row_price)
            growing = [own for own in growing if self._extend(own, row_price)]
        return self._cut()

    def judge(self, number: int, chosen: Sequence[int]) -> None:
        """Learn from the tokens that a text has got, also about guesses that had no row."""
        if own := self._drafts.get(number):
            for place, (guesses, token) in enumerate(zip(own.guesses, chosen, strict=False)):
                for shares, guess in guesses:
                    shares.record(guess.grade, guess.token == token)
                if own.tokens[place : place + 1] != [token]:
                    break

    def _is_worth_following(self, drafter: GuardedDrafter) -> bool:
        if not (count := min(len(self._drafts), len(self._prices.rows) - 1)):
            return False
        gain = drafter.shares.expect_gain(self._prices.rows[count] / count)
        price = drafter.timings.estimate(count)[count] * self._prices.second / count
        return bool(gain - price >= (FOLLOWING_GAIN_MIN if count == 1 else SHARED_GAIN_MIN))

    def _ask(self, drafter: GuardedDrafter, growing: list[_GrowingDraft], row_price: float) -> None:
        if drafter.reader:
            growing = self._choose_asked(drafter, growing, row_price)
        if growing:
            for number, guess in drafter.guess([own.draft for own in growing]).items():
                self._drafts[number].guesses[-1].append((drafter.shares, guess))

    def _choose_asked(
        self, drafter: GuardedDrafter, growing: list[_GrowingDraft], row_price: float
    ) -> list[_GrowingDraft]:
        """Those for which a guess is expected to gain more than its time."""
        gains = []
        for own in growing:
            to_beat = max(own.find_best()[0], row_price / own.chance)
            gains.append(own.chance * drafter.shares.expect_gain(to_beat))
        order = np.argsort(gains, kind="stable")[::-1].tolist()
        seconds = drafter.timings.estimate(len(growing))
        prices = seconds * self._prices.second
        count = int((np.cumsum([0, *(gains[at] for at in order)]) - prices).argmax())
        if not seconds[-1]:  # One text is enough to learn its time.
            count = min(count, 1)
        self.price += float(prices[count])
        return [growing[at] for at in order[:count]]

    def _extend(self, own: _GrowingDraft, row_price: float) -> bool:
        """Add the best guess if it may be worth a row. Tells whether a further one may be."""
        chance, token = own.find_best()
        chance *= own.chance
        if chance <= row_price or token in self._stops:
            return False
        own.tokens.append(token)
        own.chances.append(chance)
        tokens = _read_only(np.append(own.draft.tokens, token))
        if len(own.tokens) == DRAFT_TOKENS_MAX or len(tokens) + 1 == own.draft.end:
            return False
        if own.grammar and not _follow_grammar(own, own.grammar):
            return False
        allowed = own.grammar.allowed if own.grammar else None
        own.draft = replace(own.draft, tokens=tokens, allowed=allowed)
        return True

    def _cut(self) -> dict[int, list[int]]:
        """Keep the likeliest tokens of all drafts. Each is at most as likely as the one before."""
        rows = [(chance, number) for number, own in self._drafts.items() for chance in own.chances]
        rows.sort(reverse=True)
        count = self._prices.choose_rows([chance for chance, _ in rows])
        self.price += float(self._prices.rows[count])
        lengths = Counter(number for _, number in rows[:count])
        return {number: self._drafts[number].tokens[:length] for number, length in lengths.items()}


def _begin(number: int, text: GrowingText) -> _GrowingDraft:
    tokens = _read_only(np.array(text.tokens, np.int64))
    grammar = text.grammar if text.grammar and not text.is_thinking else None
    allowed = grammar.allowed if grammar else None
    draft = Draft(number, tokens, text.end, text.sampling, allowed, text.caller)
    return _GrowingDraft(draft, grammar)


def _follow_grammar(own: _GrowingDraft, grammar: "TokenGrammar") -> bool:
    """Give the last token to a copy of the grammar. Tells whether more can follow."""
    try:
        if len(own.tokens) == 1:
            own.grammar = grammar = grammar.fork()
        grammar.take(own.tokens[-1])
    except Invalid, MemoryError:
        return False
    return not grammar.is_complete


def _read_only(tokens: Int64s) -> Int64s:
    tokens.flags.writeable = False
    return tokens
