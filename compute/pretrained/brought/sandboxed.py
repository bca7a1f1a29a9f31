"""Runs a stranger's tokenizer and chat template in the sandbox, where they may hang or crash.

Time and memory differ between machines. So a broken limit ends the part, and is no row's result.
The first question is the folder's document. Each further one is a name with arguments, as JSON.
"""

import json
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, astuple
from functools import cached_property
from typing import Any, Final, cast

from compute.exact.transformer.architecture import Architecture
from compute.pretrained.brought.document import decode_document
from compute.pretrained.brought.repeatable import RepeatableCoder
from compute.pretrained.call_syntax import CallSyntax
from compute.pretrained.config import read_config
from compute.pretrained.pairs import EncodedPair
from compute.pretrained.rendering import end_at_hidden_errors
from compute.pretrained.thoughts import Thinking, ThoughtMarks
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.sandbox.dialogue import SandboxDialogue
from p2p_aios.system.sandbox.inside import ProcessLimits, serve_replies

START_S_MAX: Final = 120.0
ANSWER_S_MAX: Final = 30.0
"""The time in store. Each question adds `QUESTION_S` and `BYTE_S`, and uses up what it takes."""
QUESTION_S: Final = 0.1
BYTE_S: Final = 2e-5
REPLY_BYTES_MAX: Final = 32 << 20
DECODED_BYTES_MAX: Final = 2048
"""For each token, as JSON."""
SEQUENCE_BYTES_MAX: Final = 1 << 18
"""The longest sequence of an encoder with its types, as JSON."""
_LIMITS: Final = ProcessLimits(memory_bytes=2 << 30, processor_s=24 * 3600)


class SandboxedCoder:
    """What batches need of a `TextCoder`. All may also raise Unavailable, with `Trait.UNFIT`."""

    def __init__(self, document: bytes, on_step: Callable[[], None]) -> None:
        self._document, self._on_step = document, on_step
        self._turn = threading.Lock()
        self._dialogue: SandboxDialogue | None = None
        self._close: Callable[[], object] = lambda: None
        self._left_s = ANSWER_S_MAX

    @cached_property
    def stops(self) -> frozenset[int]:
        return frozenset(self._ask("stops"))

    @cached_property
    def marks(self) -> dict[str, int]:
        return dict(self._ask("marks"))

    @cached_property
    def call_syntax(self) -> CallSyntax | None:
        fields = self._ask("call_syntax", bytes_max=SEQUENCE_BYTES_MAX)
        return CallSyntax(*fields) if fields else None

    @cached_property
    def thought_marks(self) -> ThoughtMarks | None:
        fields = self._ask("thought_marks", bytes_max=SEQUENCE_BYTES_MAX)
        return ThoughtMarks(*fields) if fields else None

    def encode_texts(self, texts: Iterable[str], *options: object) -> tuple[list[list[int]], int]:
        room = SEQUENCE_BYTES_MAX * max(1, len(texts := list(texts)))
        sequences, cut = self._ask("encode_texts", texts, *options, bytes_max=room)
        return sequences, cut

    def encode_pair(self, *arguments: object) -> EncodedPair:
        return EncodedPair(*self._ask("encode_pair", *arguments, bytes_max=SEQUENCE_BYTES_MAX))

    def encode_chat(self, messages: object, thinking: Thinking | None = None) -> list[int]:
        return list(self._ask("encode_chat", messages, thinking and asdict(thinking)))

    def encode_tool_chat(
        self, messages: object, tools: object, thinking: Thinking | None = None
    ) -> list[int]:
        return list(self._ask("encode_tool_chat", messages, tools, thinking and asdict(thinking)))

    def split_at_marks(self, text: str) -> list[str]:
        return list(self._ask("split_at_marks", text))

    def decode_more(self, tokens: Sequence[int], told: int, is_end: bool) -> str:
        room = DECODED_BYTES_MAX * (1 + len(tokens))
        return str(self._ask("decode_more", list(map(int, tokens)), told, is_end, bytes_max=room))

    def token_bytes(self, token: int) -> bytes:
        return self._spellings[token] if token < len(self._spellings) else b""

    @cached_property
    def _spellings(self) -> list[bytes]:
        return list(map(bytes.fromhex, self._ask("spellings")))

    def _ask(self, *call: object, bytes_max: int = REPLY_BYTES_MAX) -> Any:
        self._on_step()
        with self._turn:
            try:
                reply = json.loads(self._exchange(json.dumps(call).encode(), bytes_max))
            except BaseException as fault:
                self._close()  # Also after Ctrl-C, or the next question would get this reply.
                if not isinstance(fault, Invalid | Unavailable | OSError):
                    raise
                why = f"the model's tokenizer or chat template fails here: {fault}"
                raise Unavailable("sandbox_ended", why, Trait.UNFIT) from None
        if "fault" in reply:
            raise Invalid(*reply["fault"])
        return reply["value"]

    def _exchange(self, question: bytes, bytes_max: int) -> bytes:
        if self._dialogue is None or self._dialogue.has_ended:
            self._close()
            self._dialogue, self._left_s = SandboxDialogue(__name__), ANSWER_S_MAX
            self._close = weakref.finalize(self, self._dialogue.close)
            self._dialogue.ask(self._document, 0, START_S_MAX)
        wait_s = min(ANSWER_S_MAX, self._left_s + QUESTION_S + BYTE_S * len(question))
        deadline_s = time.monotonic() + wait_s
        reply = self._dialogue.ask(question, bytes_max, wait_s)
        self._left_s = max(0.0, deadline_s - time.monotonic())
        return reply


class _Replies:
    """The side in the sandbox."""

    _coder: RepeatableCoder | None = None

    def __call__(self, question: bytes) -> bytes:
        if self._coder is None:
            files = decode_document(question).files
            sizes = cast(Architecture, read_config(files["config.json"]))
            self._coder = RepeatableCoder(files, sizes)
            return b""
        name, *arguments = json.loads(question)
        if name in ("encode_chat", "encode_tool_chat") and arguments[-1]:
            arguments[-1] = Thinking(**arguments[-1])
        try:
            member = getattr(self._coder, name)
            reply = {"value": member(*arguments) if arguments else member}
        except Invalid as fault:
            reply = {"fault": [fault.code, fault.message]}
        return json.dumps(reply, default=_as_json).encode()


def _as_json(value: Any) -> object:
    if isinstance(value, bytes):
        return value.hex()
    return sorted(value) if isinstance(value, frozenset) else astuple(value)


if __name__ == "__main__":
    import encodings.utf_8_sig  # noqa: F401 - the sandbox could not load it later

    end_at_hidden_errors()
    serve_replies(_Replies(), _LIMITS)
