"""Writes the answers of many chats and completions together, a token or more in each step."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from compute.answers.caches import KeptCaches
from compute.answers.drafts.drafter import Drafter
from compute.answers.drafts.speculator import Speculator
from compute.answers.grammar import TokenGrammar
from compute.answers.skills import DECIMALS, Json
from compute.answers.thinking import GrowingThought
from compute.exact.quantize import Float64s
from compute.exact.transformer.decoder import Decoder, KeyValueCache, cache_room
from compute.exact.transformer.layers import Tokens
from compute.exact.transformer.sampling import TokenSampling, likeliest, log_probabilities, restrict
from compute.pretrained.api import TextCoder
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system import memory

PROMPT_STEP: Final = 128
"""Tokens of prompts in one step. Between two steps, others go on and a caller can leave."""
RUNNING_ONE_OF: Final = 4
"""The caches of all answers in progress take one part in so many of the memory that would be free
without them. Further answers wait; a larger one runs alone."""


@dataclass(slots=True)
class GrowingAnswer:
    tokens: list[int]
    """Of the prompt and the answer."""
    start: int
    end: int
    """Where the answer begins, and where it ends at the latest."""
    sampling: TokenSampling
    stops: Sequence[str]
    alternatives: int | None
    """For each token. None: the output has no logprobs."""
    prompt_chars: int | None = None
    """Of a completion, which is decoded with its prompt: a tokenizer may drop a first space."""
    echo: str | None = None
    caller: bytes | None = None
    grammar: TokenGrammar | None = None
    """It limits the choice of tokens. The logprobs stay those of the model without it."""
    part: Callable[[Sequence[int], bool], tuple[str, list[Json]]] | None = None
    """From the answer's tokens and whether it has ended: its text, and its whole tool calls."""
    thought: GrowingThought | None = None
    """What may come before the text. `stops`, `grammar` and `part` are only for the text."""
    cache: KeyValueCache = field(default_factory=KeyValueCache)
    written: str = ""
    text: str = ""
    """What may be shown. It only grows."""
    logprobs: list[Json] = field(default_factory=list)
    output: Json | None = None
    fault: Invalid | Unavailable | None = None
    """Its pass has overflowed, its grammar failed, or memory is short. Only this answer ends."""

    @property
    def has_ended(self) -> bool:
        return self.output is not None or self.fault is not None

    @property
    def is_thinking(self) -> bool:
        return self.thought is not None and not self.thought.is_over

    @property
    def text_start(self) -> int:
        return self.thought.end if self.thought else self.start

    @property
    def thought_text(self) -> str:
        return self.thought.text if self.thought else ""

    @property
    def is_prompt_scored(self) -> bool:
        return self.echo is not None and self.alternatives is not None


class AnswerWriter:
    def __init__(
        self, decoder: Decoder, coder: TextCoder, opening: Tokens, drafters: Sequence[Drafter] = ()
    ) -> None:
        """opening: tokens with which most prompts begin."""
        self._decoder, self._coder = decoder, coder
        decoder.next_logits(opening, cache := KeyValueCache())
        self._kept = KeptCaches(cache, decoder.token_bytes, decoder.state_bytes)
        self._speculator = Speculator(decoder, coder.stops, drafters) if drafters else None
        self.answers: dict[int, GrowingAnswer] = {}

    def release(self, number: int) -> None:
        """Forget an answer, whether it has ended or not."""
        if self._speculator:
            self._speculator.release(number)
        if (answer := self.answers.pop(number, None)) and answer.cache.tokens:
            self._kept.keep(answer.caller, answer.tokens[: answer.start], answer.cache)

    def advance(self) -> None:
        """One pass for all: tokens for those that answer, and a part of the others' prompts.

        No answer has ended until this has returned. Raises as `Decoder.verify_weights`.
        """
        answers = self._admit()
        # A prompt keeps the processor busy, so drafts beside it would gain nothing.
        are_prompts_read = all(len(answer.tokens) > answer.start for answer in answers.values())
        if self._speculator and answers and are_prompts_read:
            answers = self._pass_with_drafts(self._speculator, answers)
        if answers:
            self._pass(list(answers.values()))
        if any(answer.has_ended for answer in self.answers.values()):
            self._decoder.verify_weights()

    def _pass_with_drafts(
        self, speculator: Speculator, answers: dict[int, GrowingAnswer]
    ) -> dict[int, GrowingAnswer]:
        """Gives those for which it has failed."""
        failed = dict(answers)
        for number, logits in speculator.step(answers):
            failed.pop(number, None)
            if not (answer := answers[number]).has_ended:
                try:
                    self._take(answer, len(answer.tokens), logits)
                except Invalid as fault:
                    answer.fault = fault
        return failed

    def _pass(self, answers: Sequence[GrowingAnswer]) -> None:
        rests = [answer.tokens[len(answer.cache.tokens) :] for answer in answers]
        share = max(1, PROMPT_STEP // max(1, sum(len(rest) > 1 for rest in rests)))
        pieces = [rest[:share] for rest in rests]
        wanted = [
            len(piece) if answer.is_prompt_scored else int(piece == rest)
            for answer, piece, rest in zip(answers, pieces, rests, strict=True)
        ]
        logits = self._decoder.extend(pieces, [answer.cache for answer in answers], wanted)
        for answer, count in zip(answers, wanted, strict=True):
            following = len(answer.cache.tokens) + 1
            for place in range(following - count, following):
                try:
                    self._take(answer, place, next(logits))
                except Invalid as fault:
                    answer.fault = fault

    def _admit(self) -> dict[int, GrowingAnswer]:
        """Those that run, and in their order those for which there is memory now."""
        held, admitted = 0, dict[int, GrowingAnswer]()
        drafting_bytes = self._speculator.token_bytes if self._speculator else 0
        for number, answer in self.answers.items():
            if answer.has_ended:
                continue
            size = self._decoder.cache_bytes(answer.end) + cache_room(answer.end) * drafting_bytes
            if not answer.cache.tokens:
                if admitted and RUNNING_ONE_OF * (held + size) > memory.free_bytes() + held:
                    break
                try:
                    self._open_cache(answer)
                except Unavailable as fault:
                    answer.fault = fault.again()
                    continue
            held += size
            admitted[number] = answer
        return admitted

    def _open_cache(self, answer: GrowingAnswer) -> None:
        """Raises as `require_memory`. To shorten the answer would give another one."""
        size = self._decoder.cache_bytes(answer.end)
        if self._speculator and memory.with_margin(size) > memory.free_bytes():
            self._speculator.give_way()
        self._kept.give_way(size)
        what = f"the attention cache for {answer.end:,} tokens"
        memory.require_memory(size, what, "shorten the prompt, or lower `max_tokens`")
        known = answer.tokens[:1] if answer.is_prompt_scored else answer.tokens
        answer.cache = self._kept.resume(answer.caller, known, answer.end)
        if answer.is_prompt_scored:
            answer.logprobs.append(self._describe(known[0], None) | {"top_logprobs": []})

    def _take(self, answer: GrowingAnswer, place: int, logits: Float64s) -> None:
        """logits: of the token at this place."""
        if answer.start <= place < answer.end:
            answer.tokens.append(_choose(answer, logits))
            if answer.thought:
                answer.thought.follow(answer.tokens)
            if answer.grammar and place >= answer.text_start:
                answer.grammar.take(answer.tokens[place])
        if answer.alternatives is not None and place < answer.end:
            logprobs = log_probabilities(logits, DECIMALS)
            tokens = answer.tokens[place], *likeliest(logits, answer.alternatives)
            chosen, *others = (self._describe(token, float(logprobs[token])) for token in tokens)
            answer.logprobs.append(chosen | {"top_logprobs": others})
        if place >= answer.start:
            self._show(answer)

    def _show(self, answer: GrowingAnswer) -> None:
        length = len(answer.tokens)
        is_over = length > answer.start and answer.tokens[-1] in self._coder.stops
        is_whole = is_over or (answer.grammar is not None and answer.grammar.is_complete)
        is_end = is_whole or length == answer.end
        if answer.part:
            text, calls = answer.part(answer.tokens[answer.text_start : length - is_over], is_end)
        else:
            text, calls = self._decode(answer, length - is_over, is_end), []
        if answer.thought:
            answer.thought.show(is_end)
        answer.written += _after_thought(answer, text)[len(answer.written) :]
        shown, is_cut = cut_at_stop(answer.written, answer.stops, is_end)
        answer.text = (answer.echo or "") + shown
        if not (is_end or is_cut):
            return
        answer.output = {
            "text": answer.text,
            "finish_reason": "stop" if is_whole or is_cut else "length",
            "input_tokens": answer.start,
            "output_tokens": length - answer.start,
            **(answer.thought.output if answer.thought else {}),
        }
        if calls and not is_cut:
            answer.output["tool_calls"] = calls
            answer.output["finish_reason"] = "tool_calls" if is_whole else "length"
        if answer.alternatives is not None:
            # A completion lists its end token: lm-eval drops the last entry, whatever it is.
            end = length - (is_over and answer.prompt_chars is None)
            while is_cut and end > answer.text_start:
                if not _after_thought(answer, self._decode(answer, end - 1)).startswith(shown):
                    break
                end -= 1
            answer.output["logprobs"] = answer.logprobs[: end - length or None]

    def _decode(self, answer: GrowingAnswer, end: int, is_end: bool = True) -> str:
        if answer.grammar:
            return answer.grammar.decode(end - answer.text_start)
        start = answer.text_start if answer.prompt_chars is None else 0
        return self._coder.decode_more(answer.tokens[start:end], answer.prompt_chars or 0, is_end)

    def _describe(self, token: int, logprob: float | None) -> Json:
        spelled = self._coder.token_bytes(token)
        try:
            text = spelled.decode()
        except UnicodeDecodeError:
            text = "bytes:" + "".join(f"\\x{byte:02x}" for byte in spelled)
        return {"token": text, "bytes": list(spelled), "logprob": logprob}


def _choose(answer: GrowingAnswer, logits: Float64s) -> int:
    """The next token. Raises as `TokenSampling.adjust`."""
    thought, sampling, tokens = answer.thought, answer.sampling, answer.tokens
    if thought and (forced := thought.force(tokens)) is not None:
        return forced
    if answer.grammar:
        allowed = answer.grammar.allowed
        logits = restrict(logits, thought.widen(allowed) if thought else allowed)
    if thought:
        logits = thought.bar(logits)
    return sampling.choose(sampling.adjust(logits, tokens), len(tokens))


def _after_thought(answer: GrowingAnswer, text: str) -> str:
    return answer.thought.trim(text) if answer.thought else text


def cut_at_stop(text: str, stops: Sequence[str], is_end: bool) -> tuple[str, bool]:
    """The text before the first stop text, and whether there is one.

    Unless the text has ended, an ending that may become a stop text is held back.
    """
    if places := [text.index(stop) for stop in stops if stop in text]:
        return text[: min(places)], True
    begun = (size for stop in stops for size in range(len(stop)) if text.endswith(stop[:size]))
    return (text if is_end else text[: len(text) - max(begun, default=0)]), False
