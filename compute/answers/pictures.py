"""Decisions about images. A question has resized pixels, so that no validator decodes a file."""

from base64 import b64encode
from typing import Final

from compute.answers.decisions import DecideSkill
from compute.answers.formats import OpenedModel
from compute.answers.skills import (
    PIXELS,
    Json,
    arguments_schema,
    canonical,
    check_names,
    malformed,
    record,
)
from compute.exact.quantize import Int32s
from compute.export.api import TrainedModel
from compute.features.api import read_pixels
from compute.features.document import ImageFeature, image_of, width_of
from p2p_aios.errors import Invalid, require

UPLOAD: Final = "image"
"""The argument with a file. A hub replaces it by PIXELS before it asks."""
_OF_TABLES: Final = ("reasons", "unknown_values")


def picture_skills(model: TrainedModel) -> list["PictureSkill"]:
    return [PictureSkill(model)]


def pixel_arguments(pixels: bytes) -> Json:
    return {PIXELS: b64encode(pixels).decode()}


def check_disputable(model: TrainedModel | OpenedModel, bytes_max: int) -> None:
    """Raises Invalid(`answer_undisputable`) if it takes images, and their questions are longer."""
    if isinstance(model, OpenedModel):
        image = getattr(model.list_skills()[0], "image", None)
    else:
        image = image_of(model.features)
    if image and (size := len(canonical(pixel_arguments(bytes(3 * image.side**2))))) > bytes_max:
        raise Invalid(
            "answer_undisputable",
            f"a question with {image.side} × {image.side} pixels has {size:,} bytes, but a dispute "
            f"holds {bytes_max:,}; register the agent without a bond, or train on smaller images",
        )


def picture_schema(side: int) -> Json:
    file = "A JPEG, PNG, TIFF, WebP, BMP or PPM file, in base64 or as a data: URL."
    resized = "In place of a file: {0} × {0} pixels, row by row in RGB, in base64."
    told = {UPLOAD: file, PIXELS: resized.format(side)}
    return arguments_schema(
        {name: {"type": "string", "description": text} for name, text in told.items()}, ()
    )


class PictureSkill(DecideSkill):
    def __init__(self, model: TrainedModel) -> None:
        super().__init__(model)
        self.image: ImageFeature = require(image_of(model.features), "its family takes images")
        self.description = self.description.replace("the features of one case", "an image")
        self.input_schema = picture_schema(self.image.side)
        self.output_schema = record(_without_reasons(self.output_schema["properties"]))

    def read(self, arguments: Json) -> Json:
        check_names(arguments, self.input_schema["properties"])
        size = width_of(self.image)
        if UPLOAD in arguments or read_pixels(arguments.get(PIXELS), size) is None:
            why = f"give either a file as `{UPLOAD}`, or {size:,} bytes in base64 as `{PIXELS}`"
            raise malformed(why, PIXELS)
        return {PIXELS: arguments[PIXELS]}

    def from_text(self, text: str) -> Json:
        return {UPLOAD: text}

    def _encode(self, rows: list[Json]) -> Int32s:
        return super()._encode([{self.image.name: row[PIXELS]} for row in rows])

    def _output(self, threshold: int, x: Int32s, z: Int32s) -> Json:
        return _without_reasons(super()._output(threshold, x, z))


def _without_reasons(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if name not in _OF_TABLES}
