"""Takes the image files of callers. The hub's own process never parses one, nor its base64.

A large one is lifted out of its body before that is parsed, so all protocols keep their limits.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

from compute.answers.api import UPLOAD
from compute.answers.skills import PIXELS, Json, malformed
from compute.features.document import ImageFeature
from compute.images.squares import ShapedSquare
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.sandbox.outside import SendPiece, ask_sandboxed

AgentImage = ImageFeature | ShapedSquare
UPLOAD_BYTES_MAX: Final = 33 << 20
"""Of a body with a file of 24 MiB."""
UPLOAD_S_MAX: Final = 120
UPLOADS_MAX: Final = 16
CALLER_UPLOADS_MAX: Final = 4
"""Large bodies that a hub holds at once: of all, and of one caller."""
DECODERS_MAX: Final = 2
LIFTED: Final = "data:,lifted"
"""Stands for the text that was lifted out of a body."""
_DECODERS: Final = trio.lowlevel.RunVar[trio.CapacityLimiter]("decoders")


@dataclass(slots=True)
class UploadRoom:
    _holders: list[str] = field(default_factory=list)

    @contextmanager
    def holding(self, share: str) -> Iterator[None]:
        """share: as in `HubCaller`. Raises Unavailable(`overloaded`)."""
        if len(self._holders) >= UPLOADS_MAX or self._holders.count(share) >= CALLER_UPLOADS_MAX:
            raise Unavailable("overloaded", "too many large uploads; try again", Trait.AGAIN)
        self._holders.append(share)
        try:
            yield
        finally:
            self._holders.remove(share)


def lift_upload(body: bytes, rest_max: int) -> tuple[bytes, bytes]:
    """The body without the JSON text in its middle, and that. Raises Invalid(`body_too_large`)."""
    start, end = body.rfind(b'"', 0, len(body) // 2), body.find(b'"', len(body) // 2) + 1
    if start < 0 or not end or len(body) - (end - start) > rest_max:
        raise too_large()
    return b'%s"%s"%s' % (body[:start], LIFTED.encode(), body[end:]), body[start:end]


def too_large() -> Invalid:
    return Invalid(
        "body_too_large", "a body may have 1 MiB, besides one image for an agent of images"
    )


def describe_image(image: AgentImage) -> Json:
    """Tell callers and the decoder how a file becomes pixels."""
    if isinstance(image, ShapedSquare):
        return image.to_json()
    return {"side": image.side, "window": image.window}


async def with_pixels(image: AgentImage, arguments: Json, lifted: bytes) -> Json:
    """The arguments with pixels in place of a file.

    Raises Invalid(`question_malformed`), and as `read_image` and `ask_sandboxed`.
    """
    rest = {name: value for name, value in arguments.items() if value is not None}
    if (text := rest.pop(UPLOAD, None)) is None:
        if lifted and rest.get(PIXELS) == LIFTED:
            return rest | {PIXELS: lifted[1:-1].decode("latin-1").replace("\\/", "/")}
        return rest
    if not isinstance(text, str) or PIXELS in rest:
        raise malformed(f"`{UPLOAD}` must be a text, and come without `{PIXELS}`", UPLOAD)
    if "://" in text[:16]:
        raise malformed("the hub fetches no URL; send the image itself, as a data: URL", UPLOAD)

    async def feed(send: SendPiece) -> None:
        await send(json.dumps(describe_image(image)).encode())
        await send(lifted if lifted and text == LIFTED else json.dumps(text).encode())

    _DECODERS.set(decoders := _DECODERS.get(trio.CapacityLimiter(DECODERS_MAX)))
    async with decoders:
        return rest | {PIXELS: await ask_sandboxed("compute.images.upload", feed=feed)}
