"""Whole answers of AIOS, from the writer that a hub uses."""

from collections.abc import Sequence
from pathlib import Path

from compute.answers.chat import ChatSkill
from compute.answers.writing import AnswerWriter, GrowingAnswer
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.sampling import TokenSampling
from compute.pretrained.api import open_pretrained
from testnet.lab.bench.gguf.draft_orders import AnswerOrder, OurDrafts, WrittenAnswer


class OurWriter:
    """It keeps one writer for each kind of drafts, since a writer learns what they gain."""

    def __init__(self, path: Path, draft: Path, opening: Sequence[int]) -> None:
        """opening: tokens with which all prompts begin."""
        model = open_pretrained(path)
        skill, decoder = ChatSkill(model, model.arithmetic), model.load(Decoder)
        drafters = {
            OurDrafts.NONE: [],
            OurDrafts.DEFAULT: skill.open_drafters(),
            OurDrafts.MODEL: skill.open_drafters(open_pretrained(draft)),
        }
        # They share the weights, so that no difference comes from where these lie in memory.
        self._writers = {
            name: AnswerWriter(decoder, model.coder, opening, own) for name, own in drafters.items()
        }
        self._prompt, self._cache = list[int](), KeyValueCache()

    def read(self, prompt: Sequence[int]) -> None:
        """Have the large model read the prompt of the following answers."""
        self._prompt = list(prompt)
        answer = self._begin(TokenSampling(), 1)
        _finish(self._writers[OurDrafts.NONE], answer)
        self._cache = answer.cache

    def write(self, order: AnswerOrder, drafts: OurDrafts) -> WrittenAnswer:
        answer = self._begin(TokenSampling(order.temperature, seed=order.seed), order.tokens_max)
        answer.cache = self._cache.fork(answer.start - 1, answer.end)
        steps = _finish(self._writers[drafts], answer)
        return WrittenAnswer(tuple(answer.tokens[answer.start :]), steps)

    def _begin(self, sampling: TokenSampling, tokens_max: int) -> GrowingAnswer:
        start = len(self._prompt)
        return GrowingAnswer(list(self._prompt), start, start + tokens_max, sampling, (), None)


def _finish(writer: AnswerWriter, answer: GrowingAnswer) -> int:
    """Write it to its end. Gives the number of steps."""
    writer.answers[0], steps = answer, 0
    while answer.output is None:
        writer.advance()
        steps += 1
        if answer.fault:
            raise answer.fault
    writer.release(0)
    return steps
