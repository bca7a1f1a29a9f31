"""Which skills a transformer has."""

from compute.answers.chat import ChatSkill
from compute.answers.classification import ClassifySkill
from compute.answers.completion import CompleteSkill
from compute.answers.decisions import DecideSkill
from compute.answers.embedding import EmbedSkill, LastTokenSkill
from compute.answers.reranking import RerankSkill
from compute.answers.skills import ModelSkill
from compute.export.api import TrainedModel
from compute.models.lora.recipe import LoraRecipe
from compute.pretrained.api import find_base, is_embedding_decoder
from p2p_aios.errors import require
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import PretrainedBase


def language_skills(model: TrainedModel) -> list[ModelSkill]:
    recipe = require(model.family.recipe_of(LoraRecipe), "its recipe has chosen this family")
    base, arithmetic, tuning = recipe.base, recipe.arithmetic, (recipe, model.parameters)
    if recipe.is_chat:
        return [ChatSkill(base, arithmetic, tuning), CompleteSkill(base, arithmetic, tuning)]
    return [DecideSkill(model), EmbedSkill(base, arithmetic, tuning)]


def pretrained_skills(base: PretrainedBase, arithmetic: int) -> list[ModelSkill]:
    """Raises as `find_base` and `Pretrained.skill`."""
    if not (pretrained := find_base(base)).architecture.is_decoder:
        if pretrained.skill is Skill.CLASSIFY:
            return [ClassifySkill(base, arithmetic)]
        if pretrained.skill is Skill.RERANK:
            return [RerankSkill(base, arithmetic)]
        return [EmbedSkill(base, arithmetic)]
    if pretrained.is_bare:
        return [LastTokenSkill(base, arithmetic)]
    skills: list[ModelSkill] = [CompleteSkill(base, arithmetic)]
    if pretrained.coder.has_template:
        skills.insert(0, ChatSkill(base, arithmetic))
    if arithmetic > 1 and is_embedding_decoder(pretrained):
        skills.append(LastTokenSkill(base, arithmetic))
    return skills
