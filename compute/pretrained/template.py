"""The chat template of a model, which writes messages as one text."""

import json
import pickle
import re
import threading
import weakref
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from compute.pretrained import rendering
from compute.pretrained.config import ModelFile, read_text
from compute.pretrained.rendering import RENDERED_CHARS_MAX, Rendering, render_here
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.system.sandbox.dialogue import SandboxDialogue
from p2p_aios.system.sandbox.inside import is_limited

ChatMessage = Mapping[str, str]
"""It has a `role` and a `content`."""
RENDER_S_MAX: Final = 120.0
_REPLY_BYTES_MAX: Final = 16 * RENDERED_CHARS_MAX
_GENERATION: Final = re.compile(r"(\{%[-+]?\s*)(end)?generation(\s*[-+]?%\})")
"""A tag of transformers that only marks the answers."""


@dataclass(frozen=True, slots=True)
class ChatTemplate:
    source: str
    """Empty if the model has none."""
    names: Mapping[str, str]
    """Of special tokens, by their role, such as `bos_token`."""
    skips_thinking: bool = False
    """Whether a template that has the switch `enable_thinking` is told to turn it off."""
    asks_thinking: bool = False
    """Whether it is told to turn it on. With neither, it follows its own default."""
    tool_source: str = ""
    """The template named `tool_use`, which writes the chats that have tools or calls."""
    is_sealed: bool = False
    """Whether it is a stranger's (`sealing`)."""
    tools_name: str = "tools"
    """The variable in which it takes the tools."""

    @property
    def has_switch(self) -> bool:
        return "enable_thinking" in self.source + self.tool_source

    def check(self) -> None:
        """Raises Invalid(`chat_template_missing`)."""
        if not self.source:
            raise Invalid(
                "chat_template_missing",
                "this model has no chat template; use one that was trained for chats, often "
                "called Instruct",
            )

    def render(
        self,
        messages: Sequence[Mapping[str, Any]],
        is_open: bool = True,
        tools: Sequence[object] = (),
    ) -> str:
        """is_open: whether the assistant answers after this text.

        Raises Invalid: `chat_template_missing`, `chat_malformed`, `pretrained_malformed`; and
        Unavailable(`sandbox_ended`) if it needs too much memory or time.
        """
        self.check()
        values: dict[str, Any] = {"messages": messages, "add_generation_prompt": is_open}
        source = self.source
        if tools or (self.tool_source and any("tool_calls" in own for own in messages)):
            source, values[self.tools_name] = self.tool_source or source, tools
        if self.skips_thinking or self.asks_thinking:
            values["enable_thinking"] = self.asks_thinking
        asked = Rendering(source, self.names, values, self.is_sealed)
        return render_here(asked) if is_limited() else _RENDERER.render(asked)


class _Renderer:
    """The child that runs all templates of this process. It starts with the first one.

    Memory and time differ between machines. So a broken limit is never the result of a question.
    """

    def __init__(self) -> None:
        self._turn = threading.Lock()
        self._dialogue: SandboxDialogue | None = None
        self._close: Callable[[], object] = lambda: None

    def render(self, asked: Rendering) -> str:
        question = pickle.dumps(asked)
        with self._turn:
            try:
                reply = json.loads(self._open().ask(question, _REPLY_BYTES_MAX, RENDER_S_MAX))
            except BaseException as fault:
                self._close()  # Also after Ctrl-C, or the next question would get this reply.
                if not isinstance(fault, Unavailable | OSError):
                    raise
                limits = f"{rendering.LIMITS.memory_bytes >> 20} MiB and {RENDER_S_MAX:.0f} s"
                why = f"the model's chat template gives no text within {limits}: {fault}"
                raise Unavailable("sandbox_ended", why, Trait.UNFIT) from None
        if "fault" in reply:
            raise Invalid(*reply["fault"])
        return str(reply["text"])

    def _open(self) -> SandboxDialogue:
        if self._dialogue is None or self._dialogue.has_ended:
            self._close()
            self._dialogue = SandboxDialogue(rendering.__name__)
            self._close = weakref.finalize(self, self._dialogue.close)
        return self._dialogue


_RENDERER: Final = _Renderer()


def read_template(file: ModelFile | None, settings: Mapping[str, Any]) -> ChatTemplate:
    """From its own file, or else from the settings of the tokenizer."""
    return ChatTemplate(read_source(file, settings, "default"), read_token_names(settings))


def read_source(file: ModelFile | None, settings: Mapping[str, Any], name: str) -> str:
    """The template in this file, or else the one with this name. Empty if there is none."""
    source = settings.get("chat_template") if file is None else read_text(file)
    if isinstance(source, list):
        named = (entry for entry in source if isinstance(entry, dict))
        source = next((one.get("template") for one in named if one.get("name") == name), None)
    elif file is None and name != "default":
        return ""
    # Jinja reads every line end as a line feed.
    source = re.sub(r"\r\n?", "\n", str(source) if is_text(source) else "")
    return _GENERATION.sub(
        lambda tag: f"{tag[1]}{'endif' if tag[2] else 'if true'}{tag[3]}", source
    )


def read_token_names(settings: Mapping[str, Any]) -> dict[str, str]:
    """The special tokens by their roles. Older files describe a token by an object."""
    names = {
        key: value.get("content") if isinstance(value, dict) else value
        for key, value in settings.items()
        if key.endswith("_token") and key.isascii()
    }
    return {key: str(name) for key, name in names.items() if is_text(name)}


def is_text(value: object) -> bool:
    """Python keeps bytes that are not UTF-8 as lone surrogates."""
    return isinstance(value, str) and not re.search("[\ud800-\udfff]", value)
