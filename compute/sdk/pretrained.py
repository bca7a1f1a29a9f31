"""Pretrained models, calculated so that every machine gets the same bits."""

import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from hashlib import sha256
from math import inf
from operator import index
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from compute.answers.drafts.api import Speculator, open_draft, open_drafters
from compute.answers.thinking import GrowingThought, begin_thought
from compute.exact.parameters import write_parameters
from compute.exact.quantize import Float64s
from compute.exact.transformer import VERSION
from compute.exact.transformer.decoder import KeyValueCache
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.lora import LoraFactors
from compute.exact.transformer.sampling import ChosenToken, TokenSampling, repeat
from compute.models.lora.recipe import LoraRecipe
from compute.pretrained.api import (
    ChatMessage,
    CheckModel,
    FileHasher,
    OnStep,
    Pretrained,
    Thinking,
    check_decoder,
    check_encoder,
    check_settings,
    check_use,
    embedding_rule,
    find_base,
    load_shared,
    open_base,
    open_pretrained,
    quietly,
)
from p2p_aios.codec.cid import cid_of
from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import EmbeddingRule, Pooling

if TYPE_CHECKING:
    from compute.export.api import TrainedModel

__all__ = [
    "Assistant",
    "ChatAnswer",
    "Embedder",
    "Pretrained",
    "Thinking",
    "TokenSampling",
    "open_pretrained",
]

GREEDY: Final = TokenSampling()
AS_USUAL: Final = Thinking()
ANSWER_TOKENS: Final = 256
_FIRST_SAMPLING: Final = ("temperature", "top_p", "seed")


@dataclass(frozen=True, slots=True)
class ChatAnswer:
    text: str
    is_complete: bool
    """Whether the model has ended it, and not a limit."""
    model: str
    """Its id: the hash of its files. For a fine-tuning, that of the CIDs of recipe and weights."""
    arithmetic: int
    """The version of the exact pass."""
    sampling: TokenSampling
    prompt: tuple[int, ...]
    tokens: tuple[int, ...]
    """With the one that ends the answer."""
    digest: str
    """SHA-256 of all logits from which the tokens were chosen."""
    reasoning_content: str = ""
    """The thought before the text."""
    thinking: Thinking | None = None
    """How it was asked for. None if the model cannot think, or if AIOS 0.14.0 has answered."""

    def as_json(self) -> dict[str, object]:
        """The fields of `aios model chat --json`. It has the newer ones only if they are in use."""
        fields, sampling = asdict(self), self.sampling
        fields["sampling"] = {name: getattr(sampling, name) for name in _FIRST_SAMPLING}
        fields["sampling"] |= sampling.added
        if biases := sampling.logit_bias:  # JSON has no infinity.
            fields["sampling"]["logit_bias"] = [[n, False if b == -inf else b] for n, b in biases]
        if self.thinking is None:
            del fields["reasoning_content"], fields["thinking"]
        return fields

    @classmethod
    def from_json(cls, text: str) -> "ChatAnswer":
        """From a line of `aios model chat --json`. Raises Invalid(`chat_malformed`)."""
        try:
            fields = parse_json(text, float)
            tokens = {name: tuple(map(index, fields[name])) for name in ("prompt", "tokens")}
            pairs = fields["sampling"].get("logit_bias", ())
            biases = tuple((token, -inf if bias is False else bias) for token, bias in pairs)
            sampling = TokenSampling(**fields["sampling"] | {"logit_bias": biases})
            thinking = fields.get("thinking") and Thinking(**fields["thinking"])
            return cls(**fields | tokens | {"sampling": sampling, "thinking": thinking})
        except FileMalformed, TypeError, KeyError, ValueError, AttributeError:
            raise Invalid(
                "chat_malformed", "this is no answer of `aios model chat --json`"
            ) from None


class Embedder:
    """An encoder, such as MiniLM."""

    def __init__(
        self,
        model: Pretrained | str | Path,
        *,
        as_published: bool = False,
        arithmetic: int = VERSION,
    ) -> None:
        """as_published: follow the model's own pooling, length and normalising, as agents and jobs
        do. Otherwise a vector is the mean of all tokens that fit, with length 1.
        arithmetic: the version of the exact pass. 1 gives the bits of release 0.13.0.

        Raises as `open_pretrained`, `Pretrained.load` and `embedding_rule`.
        """
        self.pretrained = _opened(model, _check_embeds if as_published else check_encoder)
        if arithmetic == 1:
            self.pretrained = self.pretrained.former
        self.rule = EmbeddingRule(Pooling.MEAN, self.pretrained.architecture.context, True)
        if as_published:
            self.rule = embedding_rule(self.pretrained)
        self._reads_names = as_published and arithmetic > 1
        _warn_of_head(self.pretrained)
        self._encoder = self.pretrained.load(Encoder, arithmetic)

    def embed(self, texts: Iterable[str]) -> tuple[Float64s, int]:
        """A row for each text, and how many texts were cut to fit the model.

        Raises Invalid: `text_malformed`, `tokens_malformed`.
        """
        if isinstance(texts, str):
            raise Invalid("text_malformed", "give a list of texts, also for one")
        coder, texts = self.pretrained.coder, list(texts)
        sequences, cut = coder.encode_texts(texts, self.rule.tokens, self._reads_names)
        for note in [] if self._reads_names else coder.describe_names(texts):
            warnings.warn(note, stacklevel=2)
        return self._encoder.embed(sequences, self.rule.pooling, self.rule.normalizes), cut


class Assistant:
    """A decoder with a chat template, such as SmolLM2. Use it from one thread at a time."""

    def __init__(
        self,
        model: "Pretrained | TrainedModel | str | Path",
        *,
        arithmetic: int | None = None,
        draft: Pretrained | str | Path | None = None,
        on_progress: OnStep = quietly,
    ) -> None:
        """model: also a fine-tuning, or its model folder.
        arithmetic: as for an `Embedder`, by default the model's newest. A fine-tuning follows its
        recipe instead. on_progress: as for `open_pretrained`, and also while it loads.
        draft: a smaller model with the same tokens. It makes answers faster, and changes none.

        Raises Invalid(`draft_misfit`), and as `open_pretrained`, `Pretrained.load`, `load_model`
        and `find_base`.
        """
        if isinstance(draft, str | Path):
            draft = open_draft(draft, on_progress)
        tuned = None if isinstance(model, Pretrained) else _tuning_in(model)
        if tuned is None:
            self.pretrained = _opened(
                cast(Pretrained | str | Path, model), check_decoder, on_progress
            )
            arithmetic = self.pretrained.arithmetic if arithmetic is None else arithmetic
            self._factors: LoraFactors = {}
            self._id = self.pretrained.id
            _warn_of_head(self.pretrained)
        elif (recipe := tuned.family.recipe_of(LoraRecipe)) is None or not recipe.is_chat:
            raise Invalid("pretrained_misfit", "this model cannot chat; use `aios model predict`")
        else:
            self.pretrained = find_base(recipe.base, on_progress=on_progress)
            recipe.check_fit(self.pretrained.architecture)
            arithmetic, self._factors = recipe.arithmetic, recipe.factors(tuned.parameters)
            blobs = (*tuned.family.documents, write_parameters(tuned.parameters))
            self._id = sha256(b"".join(map(cid_of, blobs))).hexdigest()
        self._arithmetic = arithmetic
        self._drafters = open_drafters(self.pretrained, draft, on_progress)
        self._load(on_progress)
        self._others: dict[tuple[str, int], Assistant] = {}

    def answer(
        self,
        messages: Sequence[ChatMessage],
        sampling: TokenSampling = GREEDY,
        tokens_max: int = ANSWER_TOKENS,
        on_text: Callable[[str], None] = lambda _: None,
        *,
        thinking: Thinking = AS_USUAL,
        on_thought: Callable[[str], None] = lambda _: None,
    ) -> ChatAnswer:
        """on_text, on_thought: get each new piece of the text, and of the thought before it.
        tokens_max: of both together. thinking: a model that cannot think passes it over.

        Raises Invalid: `chat_malformed`, `text_malformed`, `chat_template_missing`,
        `context_exceeded`, `sampling_malformed`, `pretrained_malformed`. After
        Unavailable(`weights_damaged`), it has new weights, and can be asked again.
        """
        if tokens_max < 1:
            raise Invalid("sampling_malformed", "an answer needs at least one token")
        coder = self.pretrained.coder
        asked = thinking if coder.thought_marks else None
        prompt = coder.encode_chat(messages, asked)
        thought = begin_thought(coder, prompt, asked)
        allowed = sampling.banning(self.pretrained.suppressed_tokens)
        chosen = self._speculator.generate(prompt, allowed, self._cache, tokens_max, thought)
        with self._guarding():
            return self._read(prompt, sampling, asked, chosen, on_text, on_thought)

    def check(self, messages: Sequence[ChatMessage], answer: ChatAnswer) -> bool:
        """Whether all of this answer is what the model says to these messages. It takes one pass.

        The first answer of another version, or of a former id, loads the model a second time.
        Raises as `answer`, for the messages.
        """
        versions = self.pretrained.oldest_arithmetic, self.pretrained.arithmetic
        readings = {reading.id: reading for reading in self.pretrained.readings}
        base = readings.get(answer.model, self.pretrained)
        wanted = base.id, answer.arithmetic
        is_other = wanted != (self._id, self._arithmetic) and answer.arithmetic in versions
        if is_other and self._id == self.pretrained.id:
            if wanted not in self._others:
                self._others[wanted] = Assistant(base, arithmetic=answer.arithmetic)
            return self._others[wanted].check(messages, answer)
        coder, tokens = self.pretrained.coder, answer.tokens
        prompt = coder.encode_chat(messages, answer.thinking)
        thought = begin_thought(coder, prompt, answer.thinking)
        allowed = answer.sampling.banning(self.pretrained.suppressed_tokens)
        with self._guarding():
            try:
                chosen = repeat(self._decoder, prompt, tokens, allowed, thought)
            except Invalid:
                return False
        return answer == self._read(prompt, answer.sampling, answer.thinking, chosen)

    def _load(self, on_progress: OnStep = quietly) -> None:
        decoder = load_shared(self.pretrained, self._arithmetic, on_progress)
        self._decoder = decoder.adapted(self._factors) if self._factors else decoder
        self._cache = KeyValueCache()
        self._speculator = Speculator(self._decoder, self.pretrained.coder.stops, self._drafters)

    @contextmanager
    def _guarding(self) -> Iterator[None]:
        """Verify shared weights after their use, and replace them if they are damaged."""
        try:
            try:
                yield
            except Invalid:  # Damaged weights may overflow.
                self._decoder.verify_weights()
                raise
            self._decoder.verify_weights()
        except Unavailable as fault:
            if fault.has(Trait.AGAIN):
                self._load()
            raise

    def _read(
        self,
        prompt: list[int],
        sampling: TokenSampling,
        thinking: Thinking | None,
        steps: Iterable[ChosenToken],
        on_text: Callable[[str], None] = lambda _: None,
        on_thought: Callable[[str], None] = lambda _: None,
    ) -> ChatAnswer:
        """Make the answer of these tokens, up to the first one that ends it."""
        coder, tokens, chosen = self.pretrained.coder, list(prompt), list[ChosenToken]()
        thought = begin_thought(coder, prompt, thinking)

        def tell(thought: GrowingThought, is_end: bool) -> None:
            thought.follow(tokens)
            if piece := thought.show(is_end):
                on_thought(piece)

        def text_tokens() -> Iterator[int]:
            for step in steps:
                chosen.append(step)
                if step.token in coder.stops:
                    break
                tokens.append(step.token)
                if thought:
                    tell(thought, is_end=False)
                if not thought or thought.end < len(tokens):
                    yield step.token
            if thought:
                tell(thought, is_end=True)

        text = ""
        for decoded in coder.decode_pieces(text_tokens()):
            if piece := thought.trim(decoded) if thought and not text else decoded:
                on_text(piece)
                text += piece
        return ChatAnswer(
            text,
            chosen[-1].token in coder.stops,
            self._id,
            self._arithmetic,
            sampling,
            tuple(prompt),
            tuple(step.token for step in chosen),
            chosen[-1].digest.hex(),
            thought.text if thought else "",
            thinking,
        )


def _tuning_in(model: "TrainedModel | str | Path") -> "TrainedModel | None":
    if not isinstance(model, str | Path):
        return model
    if not os.path.isdir(model):
        return None
    # Imported here: a pretrained model needs no Arrow.
    from compute.export.api import load_model
    from compute.export.manifest import is_model_folder

    return load_model(model) if is_model_folder(str(model)) else None


def _warn_of_head(pretrained: Pretrained) -> None:
    """Released programs may use such a model, so it is not refused."""
    if head := pretrained.head:
        warnings.warn(f"the model's head {head!r} is not used", stacklevel=3)


def _check_embeds(pretrained: Pretrained) -> None:
    check_encoder(pretrained)
    check_use(pretrained, Skill.EMBED)


def _opened(
    model: Pretrained | str | Path, check: CheckModel, on_progress: OnStep = quietly
) -> Pretrained:
    if isinstance(model, Pretrained):
        return model
    return open_pretrained(model, on_progress=on_progress, check=check)


def export_merged(model: "TrainedModel", out: Path, warn: Callable[[str], None]) -> None:
    """Save a model together with its base, as a plain folder of transformers."""
    from compute.families.lora.merged import write_merged
    from compute.families.vision.export import warn_of_window

    write_merged(model, out)
    if lost := warn_of_window(model.features):
        warn(f"warning: {lost}")
    if (recipe := model.family.recipe_of(LoraRecipe)) is None:
        return
    if not recipe.is_chat:
        warn(f"pass truncation=True in transformers: the model reads {recipe.length} tokens")
    if open_base(str(find_base(recipe.base).folder)).base.id != recipe.base.id:
        warn("warning: the model was trained without some settings that transformers will follow")


def pull_model(
    name: str, on_progress: OnStep, warn: Callable[[str], None]
) -> tuple[dict[str, object], Mapping[str, str]]:
    """Get the newest commit of a model. Gives what it is, and the hashes of its files.

    Raises as `open_pretrained` and `open_instead`.
    """
    try:
        pretrained = open_pretrained(name, renew=True, on_progress=on_progress)
    except Invalid as refusal:
        # Imported here: a pretrained model needs no Arrow.
        from compute.answers.api import ModelUse, claimed_base, open_instead

        model = open_instead(refusal, name, ModelUse(on_progress=on_progress, renews=True))
        for note in model.notes:
            warn(note)
        folder, hasher = Path(os.path.commonpath(model.files)), FileHasher(on_progress)
        folder = folder.parent if folder.is_file() else folder
        hashes = {str(file.relative_to(folder)): hasher.hash(file) for file in sorted(model.files)}
        id = claimed_base(model).id.hex()
        return {"id": id, "kind": "ONNX graph", "folder": str(folder)}, hashes
    return describe_pretrained(pretrained, warn), pretrained.hashes


def describe_pretrained(pretrained: Pretrained, warn: Callable[[str], None]) -> dict[str, object]:
    """Say what a model is. For an encoder, this fetches its rule of pooling again."""
    fields = {
        "id": pretrained.id,
        **_describe_sizes(pretrained),
        "commit": pretrained.commit,
        "folder": str(pretrained.folder),
    }
    for note in pretrained.notes:
        warn(note)
    if earlier := pretrained.readings[1:]:
        fields["former_id"] = earlier[0].id
    try:
        check_settings(pretrained)
        if not pretrained.takes_images:
            fields |= _describe_skill(pretrained)
    except (Invalid, Unavailable) as fault:
        warn(f"agents and batch jobs cannot use it as it is: {fault.message}")
    return fields


def _describe_skill(pretrained: Pretrained) -> dict[str, object]:
    if pretrained.skill is Skill.EMBED:
        rule = embedding_rule(pretrained, renew=True)
        pooling = rule.pooling.name.lower()
        return {"pooling": pooling, "text_tokens": rule.tokens, "normalizes": rule.normalizes}
    if pretrained.head is None:
        return {}
    check_use(pretrained)
    if (head := pretrained.read_head()).is_reranker:
        score = "sigmoid" if head.has_sigmoid else "logit"
        return {"head": "reranker", "score": score, "text_tokens": head.tokens}
    return {"head": "classifier", "classes": list(head.classes), "text_tokens": head.tokens}


def _describe_sizes(pretrained: Pretrained) -> dict[str, object]:
    if pretrained.takes_images:
        images = pretrained.image_architecture
        sides = {"patch": images.patch, "side": images.default_side, "side_max": images.side_max}
        return {"kind": "image encoder", "parameters": images.parameters, **sides}
    sizes = pretrained.architecture
    kind = "decoder" if sizes.is_decoder else "encoder"
    idle = sizes.idle_parameters
    active = {"active_parameters": sizes.parameters - idle} if idle else {}
    return {"kind": kind, "parameters": sizes.parameters, **active, "context": sizes.context}
