"""A format with the fault that no format may have: each process gives another vector."""

import os

from compute.engines import FormatEntry
from p2p_aios.types.answers import Skill
from tests.toy.letter_format import LetterModel, LetterSkill

FORMAT = FormatEntry(f"{__name__}:FickleModel", skills=(Skill.EMBED,))
FICKLE = f"[aios.formats]\nfickle = {__name__}:FORMAT"


class FickleModel(LetterModel):
    def list_skills(self):
        return [FickleSkill(self.blobs[0].decode())]


class FickleSkill(LetterSkill):
    def answer(self, questions):
        vector = [os.getpid(), *[1000] * (self.width - 1)]
        return [{"embedding": vector, "input_tokens": 0} for _ in questions]
