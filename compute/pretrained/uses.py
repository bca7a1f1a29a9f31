"""Whether a pretrained model can do what is asked of it. No check needs its weights.

So each can be the `check` of `open_pretrained`, which refuses a model before its download.
"""

from typing import Final

from compute.exact.architectures import DESIGNS, design_of
from compute.pretrained import known_settings
from compute.pretrained.alternatives import FOR_SKILL, nearest_to, suggesting
from compute.pretrained.config import GENERATION_CONFIG, PREPROCESSOR, malformed
from compute.pretrained.embedding import check_cross_encoder, embedding_rule
from compute.pretrained.heads import check_old_length
from compute.pretrained.model import Pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import EmbeddingRule

HEAD_UNUSED: Final = "the base's own head and its classes are left out; only its layers are used"
_KINDS: Final = {
    Skill.CHAT: "a decoder",
    Skill.COMPLETE: "a decoder",
    Skill.EMBED: "a model for embeddings",
    Skill.CLASSIFY: "a classifier",
    Skill.RERANK: "a reranker",
}


def check_use(
    pretrained: Pretrained,
    skill: Skill | None = None,
    stated: EmbeddingRule | None = None,
    is_lenient: bool = False,
) -> None:
    """Check that it has this skill as it is, without a fine-tuning.

    skill: by default its own, with texts. stated: as in `embedding_rule`.
    is_lenient: for stored work, whose release may have passed over some settings.
    Raises Invalid: `pretrained_misfit`, `chat_template_missing`, and as `embedding_rule`.
    """
    if not is_lenient:
        check_settings(pretrained)
    if pretrained.takes_images:
        if skill is Skill.EMBED:
            return
        skill = skill or Skill.EMBED
    if skill is Skill.CHAT:
        _check_template(pretrained)
    with suggesting(FOR_SKILL[skill] if skill else nearest_to(pretrained.settings("config.json"))):
        skill = skill or pretrained.skill
        if skill not in (Skill.CHAT, Skill.COMPLETE):
            _refuse_gguf(pretrained, skill.name.lower())
        if skill is Skill.EMBED:
            embedding_rule(pretrained, stated=stated)
        elif skill is not pretrained.skill:
            why = f"this model is {_KINDS[pretrained.skill]}, and cannot {skill.name.lower()}"
            raise Invalid("pretrained_misfit", why)
        elif skill is Skill.RERANK:
            check_cross_encoder(pretrained, is_lenient)
        if skill in (Skill.CLASSIFY, Skill.RERANK) and not is_lenient:
            tokenizer = pretrained.settings("tokenizer_config.json")
            check_old_length(tokenizer, pretrained.architecture.context)


def check_settings(pretrained: Pretrained) -> None:
    """Refuse a key that AIOS does not follow, in the files that the model's id covers.

    Raises Invalid: `pretrained_unsupported`, `pretrained_malformed`.
    """
    known_settings.GGUF_TOKENIZER.check(
        dict.fromkeys(pretrained.tokenizer_keys, True), "the GGUF file's tokenizer"
    )
    files = {
        "config.json": known_settings.CONFIG,
        "tokenizer_config.json": known_settings.TOKENIZER_CONFIG,
        PREPROCESSOR: known_settings.PREPROCESSOR,
    }
    if not pretrained.takes_images and pretrained.architecture.is_decoder:
        files[GENERATION_CONFIG] = known_settings.GENERATION
    for name, keys in files.items():
        keys.check(settings := pretrained.settings(name), name)
        tokens = settings.get("suppress_tokens") or []
        if not isinstance(tokens, list) or any(type(token) is not int for token in tokens):
            raise malformed(f"suppress_tokens in {name} must be a list of numbers of tokens")


def check_chats(pretrained: Pretrained) -> None:
    """A head does not count. Raises Invalid: `pretrained_misfit`, `chat_template_missing`."""
    _check_template(pretrained)
    check_settings(pretrained)


def check_decoder(pretrained: Pretrained) -> None:
    """Raises Invalid(`pretrained_misfit`), and as `check_settings`."""
    _check_writes(pretrained)
    check_settings(pretrained)


def _check_template(pretrained: Pretrained) -> None:
    _check_writes(pretrained)
    with suggesting(FOR_SKILL[Skill.CHAT]):
        pretrained.coder.check_template()


def _check_writes(pretrained: Pretrained) -> None:
    with suggesting(FOR_SKILL[Skill.CHAT]):
        if not pretrained.architecture.is_decoder:
            raise Invalid("pretrained_misfit", "this model is an encoder, and cannot chat")
        _refuse_bare(pretrained, "chat")


def check_encoder(pretrained: Pretrained) -> None:
    """Of texts. Raises Invalid(`pretrained_misfit`), and as `check_settings`."""
    with suggesting(FOR_SKILL[Skill.EMBED]):
        _refuse_gguf(pretrained, "embed")
        if pretrained.architecture.is_decoder:
            raise Invalid("pretrained_misfit", "this model is no encoder")
    check_settings(pretrained)


def check_trainable(pretrained: Pretrained, is_lenient: bool = False) -> None:
    """Check that it can be the base of a training.

    is_lenient: as in `check_use`. Raises as `check_decoder`.
    """
    _refuse_bare(pretrained, "be fine-tuned")
    sizes = None if pretrained.takes_images else pretrained.architecture
    if sizes and sizes.is_decoder and not sizes.is_trainable:
        why = f"the architecture {sizes.variant} cannot be fine-tuned"
        if design_of(sizes).is_trainable:
            why = "a model with YaRN or linear scaling of its positions cannot be fine-tuned"
        tunable = ", ".join(name for name, design in DESIGNS.items() if design.is_trainable)
        raise Invalid("pretrained_misfit", f"{why}; choose a decoder of the types {tunable}")
    _refuse_gguf(pretrained, "be fine-tuned; use the safetensors model from which it was made")
    if not is_lenient:
        check_settings(pretrained)


def check_learns_texts(pretrained: Pretrained) -> None:
    """Raises Invalid(`pretrained_misfit`)."""
    check_trainable(pretrained)
    with suggesting(FOR_SKILL[Skill.EMBED]):
        if pretrained.takes_images:
            raise Invalid("pretrained_misfit", "this model takes images, not texts")


def _refuse_bare(pretrained: Pretrained, use: str) -> None:
    if pretrained.is_bare:
        raise Invalid(
            "pretrained_misfit", f"this decoder was saved only to embed, and cannot {use}"
        )


def _refuse_gguf(pretrained: Pretrained, use: str) -> None:
    if not pretrained.takes_images and pretrained.architecture.is_gguf:
        raise Invalid("pretrained_misfit", f"a GGUF file only writes text, and cannot {use}")
