"""Runs a chat template with MiniJinja, which counts its steps, but cannot limit its memory.

One step can repeat a text, pad it or double it. So this runs only in a process with limits: a
sandbox, or `python -m compute.pretrained.rendering`. It imports little, so that it starts quickly.
"""

import json
import os
import pickle
import re
import signal
import sys
from collections.abc import Iterable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, NoReturn

import minijinja

from compute.pretrained.sealing import refusing_nan, seal
from p2p_aios.errors import Invalid
from p2p_aios.system.sandbox.inside import ProcessLimits, limit_process, serve_replies

STEPS_MAX: Final = 10_000_000
RENDERED_CHARS_MAX: Final = 1 << 22
LIMITS: Final = ProcessLimits(memory_bytes=512 << 20, processor_s=24 * 3600)
_TODAY: Final = datetime(2024, 7, 26)
"""For a template that fails without a date. A true one would change the answers each day."""
_DATE_WORDS: Final = {"%a": "Fri", "%A": "Friday", "%b": "Jul", "%B": "July", "%p": "AM"}


@dataclass(frozen=True, slots=True)
class Rendering:
    """A template with all that it may read."""

    source: str
    names: Mapping[str, str]
    """Of special tokens, by their role."""
    values: Mapping[str, Any]
    """The messages, and the other variables of this chat."""
    is_sealed: bool
    """Whether it is a stranger's, and so gets less of Python (`sealing`)."""


def render_here(rendering: Rendering) -> str:
    """Write the text. MiniJinja hides the insides of Python objects from a template.

    Raises Invalid: `chat_malformed`, `pretrained_malformed`; and as `refusing_nan`.
    """
    refuse, today, values, source = _refuse, _format_today, rendering.values, rendering.source
    if rendering.is_sealed:
        refuse, today = seal(refuse), seal(today)
        values = {name: seal(value) for name, value in values.items()}
    environment = minijinja.Environment(
        trim_blocks=True,
        lstrip_blocks=True,
        fuel=STEPS_MAX,
        filters={"tojson": _to_json},
        globals={**rendering.names, "raise_exception": refuse, "tools": None, "documents": None},
    )
    with refusing_nan() if rendering.is_sealed else nullcontext():
        try:
            try:
                text = environment.render_str(source, **values)
            except minijinja.TemplateError:
                # Only now: receipts depend on the text that a template gives without these two.
                environment.add_test("iterable", lambda value: isinstance(value, Iterable))
                text = environment.render_str(source, strftime_now=today, **values)
        except minijinja.TemplateError as fault:
            raise _malformed(f"fails: {fault.kind}") from None
        except TypeError, LookupError, ValueError:  # of a call that it has made
            raise _malformed("fails") from None
        if len(text) > RENDERED_CHARS_MAX:
            raise _malformed(f"writes over {RENDERED_CHARS_MAX} characters")
    return text


def end_at_hidden_errors() -> None:
    """Make this process end if a template prints a value without enough memory or stack.

    MiniJinja would write `<unprintable>` and go on, where another machine writes the value.
    """
    sys.unraisablehook = lambda _: os._exit(1)


def _malformed(why: str) -> Invalid:
    return Invalid(
        "pretrained_malformed", f"the model's files cannot be used: its chat template {why}"
    )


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


def _reply(question: bytes) -> bytes:
    """Only the parent's question is a pickle. It gets JSON, because it does not trust the reply."""
    try:
        return json.dumps({"text": render_here(pickle.loads(question))}).encode()
    except Invalid as fault:
        return json.dumps({"fault": [fault.code, fault.message]}).encode()


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # It ends with its parent, which may finish first.
    end_at_hidden_errors()
    serve_replies(_reply, LIMITS, limit_process)  # Local models also run without seccomp.
