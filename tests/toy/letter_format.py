"""A whole model format: a file `NAME.letters` lists letters, and a text's vector counts them."""

from pathlib import Path

from compute.answers.api import OpenedModel
from compute.answers.skills import COUNT, TEXT, arguments_schema, array, read_text, record
from compute.engines import FormatEntry
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill

FORMAT = FormatEntry(f"{__name__}:LetterModel", skills=(Skill.EMBED,))
LETTERS_MAX = 64


class LetterModel(OpenedModel):
    @classmethod
    def recognizes(cls, name):
        return name.endswith(".letters") and Path(name).is_file()

    @classmethod
    def open(cls, name, _use):
        blobs = (Path(name).read_bytes().strip(),)
        return cls(title=Path(name).stem, blobs=checked(blobs))

    @classmethod
    def load(cls, _spec, blobs, _allowed):
        return cls(blobs=checked(blobs))

    def list_skills(self):
        return [LetterSkill(self.blobs[0].decode())]


class LetterSkill:
    skill = Skill.EMBED
    description = "Counts letters."
    input_schema = arguments_schema({"text": TEXT})
    output_schema = record({"embedding": array(COUNT), "input_tokens": COUNT})

    def __init__(self, letters):
        self.letters, self.width = letters, len(letters)

    def read(self, arguments):
        return read_text(arguments)

    def from_text(self, text):
        return {"text": text}

    def answer(self, questions):
        texts = [asked.arguments["text"] for asked in questions]
        return [
            {"embedding": [text.count(letter) for letter in self.letters], "input_tokens": 0}
            for text in texts
        ]


def checked(blobs):
    if len(blobs) != 1 or not blobs[0].isalpha() or len(blobs[0]) > LETTERS_MAX:
        raise Invalid("model_malformed", f"the model must be 1 to {LETTERS_MAX} letters")
    return blobs
