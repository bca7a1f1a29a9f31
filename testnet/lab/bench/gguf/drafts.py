"""Measures speculative decoding on whole answers. docs/reference/benchmarks.md has the method."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from compute.exact.transformer.decoder import shared_length
from compute.pretrained.api import open_pretrained
from testnet.lab.bench import Measured
from testnet.lab.bench.gguf.contender import Contender, open_process
from testnet.lab.bench.gguf.draft_orders import AnswerOrder, OurDrafts, PeerDrafts, WrittenAnswer
from testnet.lab.bench.gguf.draft_ours import OurWriter
from testnet.lab.bench.gguf.draft_peer import PeerWriter
from testnet.lab.bench.gguf.draft_prompts import EDITING, FREE, TUNING
from testnet.lab.bench.gguf.files import Report
from testnet.lab.bench.gguf.peer import PeerSettings

TEMPERATURES: Final = {"": 0.0, "t07_": 0.7}
"""By the prefix of their figures."""
ANSWER_TOKENS_MAX: Final = 128
SAMPLE_TOKENS: Final = 16
"""Of an answer of llama.cpp without drafts, whose steps cost the same whatever it writes."""
TUNING_TOKENS: Final = 40
LENGTHS: Final = (
    PeerDrafts(),
    PeerDrafts(3, 0.8),
    PeerDrafts(3, 0.95),
    PeerDrafts(7, 0.6),
    PeerDrafts(15, 0.8),
)
"""llama.cpp multiplies 4 or 16 rows at once, and one row of a step is no draft."""
LOOKUP: Final = 15
_NO_DRAFTS: Final = PeerDrafts(0)
_OURS: Final = "aios"
_Prompt = Sequence[int]


@dataclass(frozen=True, slots=True)
class Way:
    """How a prompt is answered."""

    side: str
    drafts: OurDrafts | PeerDrafts
    temperature: float = 0.0
    tokens_max: int = ANSWER_TOKENS_MAX


@dataclass(frozen=True, slots=True)
class TimedAnswer:
    answer: WrittenAnswer
    processor_s: float


_Answers = dict[Way, list[TimedAnswer]]
"""The answer to each prompt."""


@dataclass(frozen=True, slots=True)
class Contest:
    sides: Mapping[str, Contender]
    stops: frozenset[int]
    report: Report

    def answer(self, prompts: Sequence[_Prompt], ways: Sequence[Way], what: str) -> _Answers:
        """Each side reads a prompt once. Then the ways take turns, and each is first in turn."""
        answers: _Answers = defaultdict(list)
        for number, prompt in enumerate(prompts):
            self.report(f"drafts, {what}: prompt {number + 1} of {len(prompts)}")
            for name in dict.fromkeys(way.side for way in ways):
                self.sides[name].ask("read", prompt)
            first = number % len(ways)
            for way in (*ways[first:], *ways[:first]):
                side = self.sides[way.side]
                order = AnswerOrder(way.temperature, number, way.tokens_max, self.stops)
                answer = side.ask("write", order, way.drafts)
                answers[way].append(TimedAnswer(answer, side.processor_s))
        return answers


def measure_drafts(
    path: Path, draft: Path, settings: Mapping[str, PeerSettings], report: Report
) -> Measured:
    """The figures of drafts, for a GGUF file and a smaller one. settings: llama.cpp tries these."""
    coder = open_pretrained(path).coder
    texts = chain.from_iterable(zip(FREE, EDITING, strict=True))
    prompts, tuning = (
        [coder.encode_chat([{"role": "user", "content": text}]) for text in own]
        for own in (texts, TUNING)
    )
    opening = prompts[0][: shared_length([prompt[:-1] for prompt in prompts + tuning])]
    context = max(map(len, prompts + tuning)) + ANSWER_TOKENS_MAX
    loaders = {_OURS: partial(OurWriter, path, draft, opening)} | {
        name: partial(PeerWriter, path, draft, context, opening, own)
        for name, own in settings.items()
    }
    report("drafts: loading both models")
    with ExitStack() as stack:
        sides = {name: stack.enter_context(open_process(load)) for name, load in loaders.items()}
        contest = Contest(sides, coder.stops, report)
        warming = [Way(_OURS, drafts, 0.7, SAMPLE_TOKENS) for drafts in OurDrafts]
        warming += [Way(name, PeerDrafts(), 0.7, 2) for name in settings]
        contest.answer(tuning[1:2], warming, "warming up")
        best = _tune_peer(contest, list(settings), tuning)
        ways = [Way(_OURS, drafts, warmth) for warmth in best for drafts in OurDrafts]
        answers = contest.answer(prompts, [*ways, *chain(*best.values())], "answering")
    figures, peers = dict[str, float](), dict[str, float]()
    for prefix, temperature in TEMPERATURES.items():
        plain, drafting = best[temperature]
        ours, theirs = compare_answers(answers, plain, drafting)
        figures |= {f"gguf_{prefix}{name}": value for name, value in ours.items()}
        for (way, name), value in theirs.items():
            peers[f"llama_{way.side}_gguf_{prefix}{name}"] = value
    for name, value in (figures | peers).items():
        report(f"{name}: {value}")
    return figures, peers


def compare_answers(
    answers: _Answers, plain: Way, drafting: Way
) -> tuple[dict[str, float], dict[tuple[Way, str], float]]:
    """The figures of one temperature, beside these two ways of llama.cpp."""
    none, default, model = (answers[Way(_OURS, own, plain.temperature)] for own in OurDrafts)
    free, editing = slice(0, None, 2), slice(1, None, 2)
    ratios = {
        "draft": (model, answers[plain]),
        "both_draft": (model, answers[drafting]),
        "free_draft": (model[free], answers[plain][free]),
        "editing_draft": (model[editing], answers[plain][editing]),
        "free_default_draft": (default[free], none[free]),
        "editing_default_draft": (default[editing], none[editing]),
    }
    figures = {f"{name}_ratio": _cost(a) / _cost(b) for name, (a, b) in ratios.items()}
    figures |= {
        "no_draft_tokens_per_s": 1 / _cost(none),
        "default_draft_tokens_per_s": 1 / _cost(default),
        "draft_tokens_per_s": 1 / _cost(model),
        "draft_tokens_per_step": _gain(model),
        "draft_answer_tokens": _count_tokens(none),
        "draft_answers_at_limit": sum(len(own.answer.tokens) == ANSWER_TOKENS_MAX for own in none),
        "draft_changed_answers": sum(
            len({own.answer.tokens for own in alike}) > 1
            for alike in zip(none, default, model, strict=True)
        ),
    }
    peers = {
        (plain, "no_draft_tokens_per_s"): 1 / _cost(answers[plain]),
        (drafting, "draft_tokens_per_s"): 1 / _cost(answers[drafting]),
        (drafting, "draft_tokens_per_step"): _gain(answers[drafting]),
        (drafting, "draft_answer_tokens"): _count_tokens(answers[drafting]),
    }
    if isinstance(drafting.drafts, PeerDrafts):
        peers |= {(drafting, f"draft_{name}"): own for name, own in asdict(drafting.drafts).items()}
    return (
        {name: round(value, 3) for name, value in figures.items()},
        {name: round(value, 3) for name, value in peers.items()},
    )


def _tune_peer(
    contest: Contest, names: Sequence[str], prompts: Sequence[_Prompt]
) -> dict[float, tuple[Way, Way]]:
    """For each temperature, llama.cpp's cheapest way without drafts, and that with the model's."""
    plains = [Way(name, _NO_DRAFTS, tokens_max=SAMPLE_TOKENS) for name in names]
    defaults = [replace(way, drafts=PeerDrafts()) for way in plains]
    answers = contest.answer(prompts[:2], plains + defaults, "llama.cpp's settings")
    plain, side = _cheapest(answers, plains), _cheapest(answers, defaults).side

    lengths = {Way(side, drafts, tokens_max=TUNING_TOKENS): drafts for drafts in LENGTHS}
    answers = contest.answer(prompts, list(lengths), "llama.cpp's lengths")
    length = lengths[_cheapest(answers, lengths)]

    ways = [
        Way(side, replace(length, lookup=lookup, is_sampled=is_sampled), warmth, TUNING_TOKENS)
        for warmth in TEMPERATURES.values()
        for lookup, is_sampled in ((0, False), (LOOKUP, False), (0, True))
        if warmth or not is_sampled
    ]
    untried = [way for way in ways if way not in answers]
    answers |= contest.answer(prompts, untried, "llama.cpp's lookup and sampled drafts")
    for way, own in answers.items():
        contest.report(f"{way.drafts} at {way.temperature}: {1 / _cost(own):.1f} tokens a second")
    best = {}
    for warmth in TEMPERATURES.values():
        drafting = _cheapest(answers, [way for way in ways if way.temperature == warmth])
        whole = replace(drafting, tokens_max=ANSWER_TOKENS_MAX)
        best[warmth] = replace(plain, temperature=warmth), whole
    return best


def _cheapest(answers: _Answers, ways: Iterable[Way]) -> Way:
    return min(ways, key=lambda way: _cost(answers[way]))


def _cost(answers: Sequence[TimedAnswer]) -> float:
    """Processor seconds for a token."""
    return sum(own.processor_s for own in answers) / _count_tokens(answers)


def _gain(answers: Sequence[TimedAnswer]) -> float:
    return _count_tokens(answers) / sum(own.answer.steps for own in answers)


def _count_tokens(answers: Sequence[TimedAnswer]) -> int:
    return sum(len(own.answer.tokens) for own in answers)
