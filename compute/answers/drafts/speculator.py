"""Runs the steps in which texts grow by their drafts."""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from compute.answers.drafts.drafter import Drafter
from compute.answers.drafts.drafting import Drafting, GrowingText
from compute.answers.drafts.guarding import Clock, GuardedDrafter
from compute.answers.drafts.pacing import Pacing
from compute.exact.quantize import Float64s
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.sampling import ChosenToken, Steering, TokenSampling, choose_all
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.answers.grammar import TokenGrammar

DRAFTED_ROWS_MAX: Final = 48
"""For all texts of a step. Their logits are in memory at once."""


@dataclass(slots=True)
class _LoneText:
    tokens: list[int]
    end: int
    sampling: TokenSampling
    cache: KeyValueCache
    caller: bytes | None = b"self"
    grammar: "TokenGrammar | None" = None
    is_thinking: bool = False


class Speculator:
    """It learns from all steps of one decoder. Use it from one thread at a time."""

    def __init__(
        self,
        decoder: Decoder,
        stops: Collection[int],
        drafters: Sequence[Drafter],
        clock: Clock = time.perf_counter,
    ) -> None:
        """stops: the tokens that end an answer. drafters: they are asked in this order."""
        self._decoder, self._stops, self._clock = decoder, stops, clock
        vocabulary = decoder.architecture.vocabulary
        self._drafters = [GuardedDrafter(drafter, vocabulary, clock) for drafter in drafters]
        self._pacing = Pacing()
        self.token_bytes = sum(own.reader.token_bytes for own in self._drafters if own.reader)
        """The memory that the drafters take for each token of a text."""

    def step(self, texts: Mapping[int, GrowingText]) -> Iterator[tuple[int, Float64s]]:
        """Run one pass, and give the number of a text with the logits of its next token.

        The caller adds the token that it chooses to the text. If that was drafted, the logits after
        it follow. A text gets none if its row has overflowed or memory was short. A draft may be
        the cause, so the caller then runs a pass of its own.
        """
        began_s = self._clock()
        for drafter in self._drafters:
            drafter.begin_step()
        prices = self._pacing.quote(len(texts), DRAFTED_ROWS_MAX)
        drafting = Drafting(texts, self._stops, prices) if prices else None
        drafted = drafting.run(self._drafters) if drafting else {}
        pieces = [[text.tokens[-1], *drafted.get(number, ())] for number, text in texts.items()]
        rows = self._run_pass(pieces, [text.cache for text in texts.values()])
        spent_s = self._clock() - began_s - sum(drafter.spent_s for drafter in self._drafters)
        self._pacing.record_pass(sum(map(len, pieces)), spent_s)
        gained = 0
        for (number, text), piece, own_rows in zip(texts.items(), pieces, rows, strict=True):
            start = len(text.tokens)
            for count, logits in enumerate(own_rows, 1):
                if text.tokens[start - 1 :] != piece[:count]:
                    break
                yield number, logits
            del text.cache.tokens[len(text.tokens) - 1 :]
            gained += len(text.tokens) - start
            if drafting:
                drafting.judge(number, text.tokens[start:])
        if drafting:
            self._pacing.record_yield(len(texts), gained, drafting.price)

    def generate(
        self,
        prompt: Sequence[int],
        sampling: TokenSampling,
        cache: KeyValueCache,
        count: int,
        steering: Steering | None = None,
    ) -> Iterator[ChosenToken]:
        """Give what `sampling.generate` gives, but at most so many tokens. Raises as that."""
        sizes = self._decoder.architecture
        sizes.check_tokens(prompt, before=1)
        self.release(0)
        text = _LoneText(list(prompt), min(len(prompt) + count, sizes.context), sampling, cache)
        for chosen in choose_all(self._follow(text), prompt, sampling, steering):
            text.tokens.append(chosen.token)
            yield chosen

    def release(self, number: int) -> None:
        """Forget a text, whether it has ended or not."""
        for drafter in self._drafters:
            drafter.release(number)

    def give_way(self) -> None:
        """Free the memory that drafters hold for texts."""
        for drafter in self._drafters:
            drafter.clear()

    def _follow(self, text: _LoneText) -> Iterator[Float64s]:
        """The logits of each next token. The first, and one that a step fails at, have no draft."""
        length = len(text.tokens)
        while length < text.end:
            if len(text.tokens) == length:
                yield self._decoder.next_logits(text.tokens, text.cache)
            if (length := len(text.tokens)) < text.end:
                yield from (logits for _, logits in self.step({0: text}))

    def _run_pass(
        self, pieces: Sequence[list[int]], caches: Sequence[KeyValueCache]
    ) -> list[list[Float64s]]:
        """For each piece, the logits after its tokens, as far as they could be calculated."""
        rows: list[list[Float64s]] = [[] for _ in pieces]
        with suppress(MemoryError):
            logits = self._decoder.extend(pieces, caches, [len(piece) for piece in pieces])
            for piece, own_rows in zip(pieces, rows, strict=True):
                for place in range(len(piece)):
                    with suppress(Invalid):
                        row = next(logits)
                        if len(own_rows) == place:
                            own_rows.append(row)
        return rows
