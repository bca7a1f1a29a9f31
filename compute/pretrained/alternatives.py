"""For a model that is refused, a near one that runs."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from compute.pretrained.heads import class_named_in
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill

FOR_CHATS: Final = "For chats, HuggingFaceTB/SmolLM2-135M-Instruct runs"
FOR_SKILL: Final = {
    Skill.CHAT: FOR_CHATS,
    Skill.EMBED: "As an encoder of texts, sentence-transformers/all-MiniLM-L6-v2 runs",
    Skill.CLASSIFY: (
        "As a classifier, distilbert/distilbert-base-uncased-finetuned-sst-2-english runs"
    ),
    Skill.RERANK: "As a reranker, cross-encoder/ms-marco-MiniLM-L6-v2 runs",
}
FOR_IMAGES: Final = "As an encoder of images, facebook/dinov2-small runs"
_WRITERS: Final = ("ForCausalLM", "LMHeadModel", "ForConditionalGeneration")
_WRITING_TYPES: Final = ("gpt", "gemma", "llama", "mistral", "phi", "qwen", "t5")
_IMAGE_KEYS: Final = ("num_channels", "image_size", "patch_size", "vision_config", "pretrained_cfg")


def nearest_to(config: Mapping[str, Any]) -> str:
    """A sentence that names a model for the same purpose, as far as config.json tells that."""
    named, labels = class_named_in(config), config.get("id2label")
    if named.endswith("ForSequenceClassification"):
        has_one_output = isinstance(labels, dict) and len(labels) == 1
        return FOR_SKILL[Skill.RERANK if has_one_output else Skill.CLASSIFY]
    is_writing_type = str(config.get("model_type")).startswith(_WRITING_TYPES)
    if named.endswith(_WRITERS) or (is_writing_type and not named):
        return FOR_CHATS
    if "Image" in named or any(key in config for key in _IMAGE_KEYS):
        return FOR_IMAGES
    return FOR_SKILL[Skill.EMBED]


def instead_of_architecture(config: Mapping[str, Any], known: Collection[str]) -> str:
    """As `nearest_to`. An encoder of texts of an unknown architecture can also run as a graph."""
    nearest = nearest_to(config)
    if nearest in (FOR_CHATS, FOR_IMAGES) or str(config.get("model_type")) in known:
        return nearest
    return (
        f"In jobs and agents, its export to ONNX may run (docs/computing/own-model.md). {nearest}"
    )


@contextmanager
def suggesting(alternative: str) -> Iterator[None]:
    """A refusal that is raised inside ends with this sentence."""
    try:
        yield
    except Invalid as fault:
        fault.message += f". {alternative}"
        raise
