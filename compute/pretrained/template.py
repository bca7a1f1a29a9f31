"""The chat template of a model, which writes messages as one text."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, NoReturn

import minijinja

from compute.pretrained.config import ModelFile, malformed, read_text
from p2p_aios.errors import Invalid

ChatMessage = Mapping[str, str]
"""It has a `role` and a `content`."""
STEPS_MAX: Final = 10_000_000
RENDERED_CHARS_MAX: Final = 1 << 22
_GENERATION: Final = re.compile(r"(\{%[-+]?\s*)(end)?generation(\s*[-+]?%\})")
"""A tag of transformers that only marks the answers."""
_TODAY: Final = datetime(2024, 7, 26)
"""For a template that fails without a date. A true one would change the answers each day."""
_DATE_WORDS: Final = {"%a": "Fri", "%A": "Friday", "%b": "Jul", "%B": "July", "%p": "AM"}


@dataclass(frozen=True, slots=True)
class ChatTemplate:
    source: str
    """Empty if the model has none."""
    names: Mapping[str, str]
    """Of special tokens, by their role, such as `bos_token`."""
    skips_thinking: bool = False
    """Whether a template that has the switch `enable_thinking` is told to turn it off."""
    tool_source: str = ""
    """The template named `tool_use`, which writes the chats that have tools or calls."""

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
        tools: Sequence[Mapping[str, Any]] = (),
    ) -> str:
        """is_open: whether the assistant answers after this text.

        MiniJinja hides the insides of Python objects from a template, and counts its steps.
        Raises Invalid: `chat_template_missing`, `chat_malformed`, `pretrained_malformed`.
        """
        self.check()
        refuse, today, messages, tools = self._expose((_refuse, _format_today, messages, tools))
        environment = minijinja.Environment(
            trim_blocks=True,
            lstrip_blocks=True,
            fuel=STEPS_MAX,
            filters={"tojson": _to_json},
            globals={**self.names, "raise_exception": refuse, "tools": None, "documents": None},
        )
        values: dict[str, Any] = {"messages": messages, "add_generation_prompt": is_open}
        source = self.source
        if tools or (self.tool_source and any("tool_calls" in own for own in messages)):
            source, values["tools"] = self.tool_source or source, tools
        if self.skips_thinking:
            values["enable_thinking"] = False
        try:
            try:
                text = environment.render_str(source, **values)
            except minijinja.TemplateError:
                # Only now: receipts depend on the text that a template gives without these two.
                environment.add_test("iterable", lambda value: isinstance(value, Iterable))
                text = environment.render_str(source, strftime_now=today, **values)
        except minijinja.TemplateError as fault:
            raise malformed(f"its chat template fails: {fault.kind}") from None
        except (TypeError, LookupError, ValueError):  # of a call that it has made
            raise malformed("its chat template fails") from None
        if len(text) > RENDERED_CHARS_MAX:
            raise malformed(f"its chat template writes over {RENDERED_CHARS_MAX} characters")
        return text

    def _expose(self, value: Any) -> Any:
        """Prepare values of Python for the template. That of a stranger gets less of them."""
        return value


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


def _to_json(value: object, **style: Any) -> str:
    """As in transformers, it leaves the signs of HTML as they are."""
    return json.dumps(value, **{"ensure_ascii": False, **style})


def _format_today(form: str) -> str:
    """The same in every locale and time zone. Raises KeyError for a code that would not be."""
    numbers = re.compile("%-?[dejmyHIMSY]|%[FT%]")
    return re.sub(
        "%-?.",
        lambda code: _TODAY.strftime(code[0]) if numbers.match(code[0]) else _DATE_WORDS[code[0]],
        form,
    )


def _refuse(why: object) -> NoReturn:
    raise Invalid("chat_malformed", f"the model's template refuses this chat: {str(why)[:200]}")
