"""From texts and chats to tokens, and back.

The name of a special token in a text, such as `[SEP]` or `<|im_end|>`, stays text. So no message
can pass for one of another role.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

import minijinja
from tokenizers import Tokenizer

from compute.pretrained.config import malformed, read_settings, read_text
from p2p_aios.errors import Invalid

ChatMessage = Mapping[str, str]
"""It has a `role` and a `content`."""
ROLES: Final = ("system", "user", "assistant")
TOKENIZER: Final = "tokenizer.json"
TOKENIZER_BYTES_MAX: Final = 64 << 20
TEXT_CHARS_MAX: Final = 1 << 20
"""Of one text, or of one chat. It is far more than any context holds."""
TEMPLATE_STEPS_MAX: Final = 10_000_000
_BREAK: Final = "\ufdd0"
"""Unicode keeps this character for a program's own use. No token reaches across it."""
_GENERATION: Final = re.compile(r"(\{%[-+]?\s*)(end)?generation(\s*[-+]?%\})")
"""A tag of transformers that only marks the answers."""


class TextCoder:
    """The tokenizer and the chat template of a model."""

    def __init__(self, files: Mapping[str, Path], vocabulary: int) -> None:
        """Raises Invalid(`pretrained_malformed`)."""
        definition = read_text(files[TOKENIZER], TOKENIZER_BYTES_MAX)
        try:
            self._tokenizer = Tokenizer.from_str(definition)
        except Exception:  # noqa: BLE001  The library raises no other class.
            raise malformed(f"{TOKENIZER} describes no tokenizer") from None
        if max(self._tokenizer.get_vocab().values(), default=vocabulary) >= vocabulary:
            raise malformed(f"{TOKENIZER} does not fit the model's {vocabulary} tokens")
        self._tokenizer.no_padding()
        self._tokenizer.no_truncation()
        settings = read_settings(files.get("special_tokens_map.json"))
        settings |= read_settings(files.get("tokenizer_config.json"))
        self._names = _token_names(settings)
        self._template = _template_of(files.get("chat_template.jinja"), settings)
        self.stops = self._stops(files)
        """The tokens that end an answer."""

    def encode_texts(self, texts: Sequence[str], context: int) -> tuple[list[list[int]], int]:
        """The tokens of each text, and how many texts were cut to fit the context.

        Raises Invalid(`text_malformed`).
        """
        for text in texts:
            _check_text(text)
        tokenizer = self._tokenizer
        tokenizer.encode_special_tokens = True
        room = max(0, context - tokenizer.num_special_tokens_to_add(False))
        sequences, cut = [], 0
        for text in texts:
            encoding = tokenizer.encode(text, add_special_tokens=False)
            cut += len(encoding) > room
            encoding.truncate(room)
            sequences.append(tokenizer.post_process(encoding).ids)
        return sequences, cut

    def encode_chat(self, messages: Sequence[ChatMessage]) -> list[int]:
        """The tokens after which the assistant answers.

        Raises Invalid: `text_malformed`, `chat_malformed`, `chat_template_missing`,
        `pretrained_malformed`.
        """
        _check_chat(messages)
        tokenizer = self._tokenizer
        tokenizer.encode_special_tokens = False
        added = tokenizer.get_added_tokens_decoder().values()
        names = "|".join(re.escape(token.content) for token in added if token.special)
        first = re.compile(f"(?=(?:{names or '(?!)'})).", re.DOTALL)
        broken = [
            {"role": message["role"], "content": first.sub(rf"\g<0>{_BREAK}", message["content"])}
            for message in messages
        ]
        parts = self._render(broken).split(_BREAK)
        return [
            token
            for part in parts
            for token in tokenizer.encode(part, add_special_tokens=False).ids
        ]

    def decode_pieces(self, tokens: Iterable[int]) -> Iterator[str]:
        """The text as it grows. A character of several tokens waits for the last of them."""
        seen: list[int] = []
        text = told = ""
        for token in tokens:
            seen.append(token)
            text = self._tokenizer.decode(seen)
            if len(whole := text.rstrip("\ufffd")) > len(told):
                yield whole[len(told) :]
                told = whole
        if len(text) > len(told):
            yield text[len(told) :]

    def _render(self, messages: Sequence[ChatMessage]) -> str:
        """MiniJinja hides the insides of Python objects from a template, and counts its steps."""
        if self._template is None:
            raise Invalid(
                "chat_template_missing",
                "this model has no chat template; use one that was trained for chats, often "
                "called Instruct",
            )
        environment = minijinja.Environment(
            trim_blocks=True,
            lstrip_blocks=True,
            fuel=TEMPLATE_STEPS_MAX,
            globals={**self._names, "raise_exception": _refuse_chat},
        )
        try:
            text = environment.render_str(
                self._template, messages=messages, add_generation_prompt=True, tools=None
            )
        except minijinja.TemplateError as fault:
            raise malformed(f"its chat template fails: {fault.kind}") from None
        except (TypeError, LookupError, ValueError):  # of a call that it has made
            raise malformed("its chat template fails") from None
        if len(text) > 2 * TEXT_CHARS_MAX:
            raise malformed(f"its chat template writes over {2 * TEXT_CHARS_MAX} characters")
        return text

    def _stops(self, files: Mapping[str, Path]) -> frozenset[int]:
        stops = [self._tokenizer.token_to_id(self._names.get("eos_token", ""))]
        for name in ("config.json", "generation_config.json"):
            given = read_settings(files.get(name)).get("eos_token_id")
            stops += given if isinstance(given, list) else [given]
        return frozenset(token for token in stops if type(token) is int)


def _token_names(settings: Mapping[str, Any]) -> dict[str, str]:
    """Such as `bos_token`, which templates use. Older files describe a token by an object."""
    names = {
        key: value.get("content") if isinstance(value, dict) else value
        for key, value in settings.items()
        if key.endswith("_token") and key.isascii()
    }
    return {key: str(name) for key, name in names.items() if _is_text(name)}


def _template_of(file: Path | None, settings: Mapping[str, Any]) -> str | None:
    template = settings.get("chat_template") if file is None else read_text(file)
    if isinstance(template, list):
        named = (entry for entry in template if isinstance(entry, dict))
        template = next(
            (one.get("template") for one in named if one.get("name") == "default"), None
        )
    if not _is_text(template):
        return None
    # Jinja reads every line end as a line feed.
    template = re.sub(r"\r\n?", "\n", str(template))
    return _GENERATION.sub(
        lambda tag: tag[1] + ("endif" if tag[2] else "if true") + tag[3], template
    )


def _check_chat(messages: Sequence[ChatMessage]) -> None:
    if not messages:
        raise Invalid("chat_malformed", "a chat needs a message")
    for number, message in enumerate(messages, 1):
        if not isinstance(message, Mapping) or message.get("role") not in ROLES:
            raise Invalid("chat_malformed", f"message {number} needs a role: {', '.join(ROLES)}")
        _check_text(message.get("content"))
    _check_text("".join(message["content"] for message in messages))


def _check_text(text: object) -> None:
    if isinstance(text, str) and len(text) > TEXT_CHARS_MAX:
        raise Invalid("text_malformed", f"a text may have at most {TEXT_CHARS_MAX} characters")
    if not _is_text(text):
        raise Invalid("text_malformed", "a text is missing, or is not UTF-8")


def _is_text(value: object) -> bool:
    return isinstance(value, str) and not re.search("[\ud800-\udfff]", value)


def _refuse_chat(why: object) -> NoReturn:
    raise Invalid("chat_malformed", f"the model's template refuses this chat: {str(why)[:200]}")
