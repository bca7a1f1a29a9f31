"""Whole answers of llama.cpp, with and without speculative decoding.

Its loop for drafts has no C interface, so this one repeats it on llama.cpp's passes and samplers.
The sources are `draft_simple` in common/speculative.cpp, `common_ngram_simple_draft` in
common/ngram-map.cpp, and both forms of `common_sampler_sample_and_accept_n` in common/sampling.cpp.

It deviates in llama.cpp's favour: there, the draft model reads each verified batch a second time.
Here it keeps the accepted tokens in its cache.
"""

import ctypes
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from testnet.lab.bench.gguf.draft_orders import AnswerOrder, PeerDrafts, WrittenAnswer
from testnet.lab.bench.gguf.peer import PeerEngine, PeerSettings, open_library

DRAFT_TOP_K: Final = 10
LOOKUP_KEY: Final = 3
"""The tokens that a lookup must find. llama.cpp's default of 12 hardly occurs in short texts."""
_DRAFT_SEED: Final = 0x85EBCA6B
_CANDIDATE: Final = np.dtype([("id", np.int32), ("logit", np.float32), ("p", np.float32)])
"""A `llama_token_data`."""


@dataclass(frozen=True, slots=True)
class Proposal:
    token: int
    candidates: npt.NDArray[Any] | None = None
    """Those from which it was drawn, if it was."""


class PeerSampler:
    """A chain of llama.cpp's samplers."""

    def __init__(self, temperature: float, seed: int, top_k: int = 0) -> None:
        self._api = api = open_library()
        self._chain = api.llama_sampler_chain_init(api.llama_sampler_chain_default_params())
        links = [api.llama_sampler_init_top_k(top_k)] if top_k else []
        if temperature:
            links += [api.llama_sampler_init_temp(temperature), api.llama_sampler_init_dist(seed)]
        else:
            links.append(api.llama_sampler_init_greedy())
        for link in links:
            api.llama_sampler_chain_add(self._chain, link)

    def close(self) -> None:
        self._api.llama_sampler_free(self._chain)

    def sample(self, logits: npt.NDArray[Any]) -> tuple[int, npt.NDArray[Any]]:
        """A token and the candidates. With a top k they are sorted, and else in their order."""
        api, candidates = self._api, np.empty(len(logits), _CANDIDATE)
        candidates["id"], candidates["logit"] = np.arange(len(logits), dtype=np.int32), logits
        data = candidates.ctypes.data_as(api.llama_token_data_p)
        array = api.llama_token_data_array(data, len(logits), -1, False)
        api.llama_sampler_apply(self._chain, ctypes.byref(array))
        return int(candidates["id"][array.selected]), candidates[: array.size]


class PeerWriter:
    def __init__(
        self, path: Path, draft: Path, context: int, opening: Sequence[int], settings: PeerSettings
    ) -> None:
        """opening: tokens with which all prompts begin. Both models keep them, as a server does."""
        self._target = PeerEngine(path, 1, context, settings)
        self._draft = PeerEngine(draft, 1, context, settings)
        self._opening, self._prompt = len(opening), list(opening)
        self._drafted = list(opening)
        """What the cache of the draft model holds."""
        for engine in (self._target, self._draft):
            engine.extend([opening], 1)

    def read(self, prompt: Sequence[int]) -> None:
        """Have the target read all but the last token of the prompt of the following answers."""
        self._prompt = list(prompt)
        self._target.rewind(self._opening, 1)
        self._target.extend([prompt[self._opening : -1]], 1)

    def write(self, order: AnswerOrder, drafts: PeerDrafts) -> WrittenAnswer:
        tokens, start, steps = list(self._prompt), len(self._prompt), 0
        end, chance = start + order.tokens_max, np.random.default_rng(order.seed)
        del self._drafted[self._opening :]
        warmth = order.temperature if drafts.is_sampled else 1.0
        with (
            closing(PeerSampler(order.temperature, order.seed)) as sampler,
            closing(PeerSampler(warmth, order.seed ^ _DRAFT_SEED, DRAFT_TOP_K)) as drafter,
        ):
            while len(tokens) < end and (len(tokens) == start or tokens[-1] not in order.stops):
                proposals = self._propose(tokens, end - len(tokens) - 1, drafts, drafter)
                batch = [tokens[-1], *(proposal.token for proposal in proposals)]
                self._target.rewind(len(tokens) - 1, 1)
                rows, steps = self._target.extend([batch], len(batch)), steps + 1
                for logits, proposal in zip(rows, [*proposals, None], strict=True):
                    token, candidates = sampler.sample(logits)
                    if proposal is not None and proposal.candidates is not None:
                        token = accept_or_draw(proposal, candidates["p"], chance)
                    tokens.append(token)
                    if proposal is None or token != proposal.token or token in order.stops:
                        break
        return WrittenAnswer(tuple(tokens[start:]), steps)

    def _propose(
        self, tokens: Sequence[int], room: int, drafts: PeerDrafts, drafter: PeerSampler
    ) -> list[Proposal]:
        if found := look_up(tokens, drafts.lookup)[:room]:
            return list(map(Proposal, found))
        proposals = list[Proposal]()
        while len(proposals) < min(room, drafts.n_max):
            text = [*tokens, *(proposal.token for proposal in proposals)]
            token, candidates = drafter.sample(self._draft_logits(text))
            if candidates["p"][0] < drafts.p_min:
                break
            likeliest = Proposal(int(candidates["id"][0]))
            proposals.append(Proposal(token, candidates) if drafts.is_sampled else likeliest)
        return proposals

    def _draft_logits(self, text: list[int]) -> npt.NDArray[Any]:
        """The draft model forgets what was rejected, and reads what it lacks in one batch."""
        known = min(len(self._drafted), len(text) - 1)
        while self._drafted[:known] != text[:known]:
            known -= 1
        self._drafted = text
        self._draft.rewind(known, 1)
        logits: npt.NDArray[Any] = self._draft.extend([text[known:]], 1)[0]
        return logits


def look_up(tokens: Sequence[int], count: int) -> Sequence[int]:
    """Up to so many tokens that followed the last earlier occurrence of the text's end."""
    if count:
        key = tokens[-LOOKUP_KEY:]
        for end in range(len(tokens) - LOOKUP_KEY - 1, LOOKUP_KEY, -1):
            if tokens[end - LOOKUP_KEY : end] == key:
                return tokens[end:-1][:count]
    return []


def accept_or_draw(proposal: Proposal, p: npt.NDArray[Any], chance: np.random.Generator) -> int:
    """Rejection sampling (arXiv:2211.17192, algorithm 1). p: the target's probabilities."""
    candidates: Any = proposal.candidates
    q = candidates["p"][candidates["id"] == proposal.token][0]
    if chance.random() * q < p[proposal.token]:
        return proposal.token
    residual = p.astype(np.float64)
    residual[candidates["id"]] -= candidates["p"]
    sums = residual.clip(0).cumsum()
    return int(np.searchsorted(sums[:-1], chance.random() * sums[-1], side="right"))
