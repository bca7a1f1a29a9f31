"""The classes of texts, by a pretrained classifier."""

from collections.abc import Sequence
from functools import cached_property

from compute.answers.decisions import TEXT_FIELDS, class_fields, describe_classes
from compute.answers.skills import TEXT, Json, ReadQuestion, arguments_schema, read_text, record
from compute.answers.transformer import TransformerSkill
from compute.exact.quantize import Float64s
from compute.exact.transformer.heads import SequenceClassifier, softmax
from compute.pretrained.api import Pretrained
from p2p_aios.tables.names import listed
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import PretrainedBase


class HeadSkill(TransformerSkill):
    """What a pretrained classifier and a cross-encoder share."""

    def __init__(self, base: PretrainedBase | Pretrained, arithmetic: int) -> None:
        super().__init__(base, arithmetic)
        self.head = self.pretrained.read_head()

    @cached_property
    def classifier(self) -> SequenceClassifier:
        return self.pretrained.load_classifier(self._arithmetic)

    def load(self) -> None:
        self.classifier.logits([[0]])


class ClassifySkill(HeadSkill):
    """A `BatchSkill`, with the input and output of a fine-tuned classifier."""

    skill = Skill.CLASSIFY
    input_schema = arguments_schema({"text": TEXT})

    def __init__(self, base: PretrainedBase | Pretrained, arithmetic: int) -> None:
        super().__init__(base, arithmetic)
        self.classes = self.head.classes
        self.description = f"Predicts the class of a text. It knows {listed(self.classes)}."
        self.output_schema = record(describe_classes(self.classes) | TEXT_FIELDS)

    def read(self, arguments: Json) -> Json:
        return read_text(arguments)

    def from_text(self, text: str) -> Json:
        return {"text": text}

    def encode(self, text: str) -> tuple[list[int], bool]:
        """Its tokens, and whether some were cut off. Raises as `TextCoder.encode_texts`."""
        (tokens,), cut = self.coder.encode_texts([text], self.head.tokens, self.reads_names)
        return tokens, bool(cut)

    def classify(self, texts: Sequence[str]) -> tuple[Float64s, list[bool]]:
        """Calculate the probabilities, (texts, classes), and tell which texts were cut."""
        encoded = [self.encode(text) for text in texts]
        probabilities = self.probabilities_of([tokens for tokens, _ in encoded])
        return probabilities, [is_cut for _, is_cut in encoded]

    def probabilities_of(self, sequences: Sequence[list[int]]) -> Float64s:
        return softmax(self.classifier.logits(sequences))

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        texts = [self.encode(asked.arguments["text"]) for asked in questions]
        rows = self.probabilities_of([tokens for tokens, _ in texts])
        return [
            class_fields(self.classes, row, int(row.argmax()), asked.question.threshold)
            | {"truncated": is_cut, "input_tokens": len(tokens)}
            for asked, row, (tokens, is_cut) in zip(questions, rows, texts, strict=True)
        ]
