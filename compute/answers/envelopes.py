"""Compares the envelope of a receipt, the answer in which it came, with what was signed.

A program reads `choices[0].message.content`, not the receipt. So this module says what each field
of `compute.hub.protocols` must be. The fields of all protocols are looked for in every envelope:
nothing in it is trusted to say which protocol it is.

An unknown field is a difference inside of a result, and is named as unchecked beside it. Empty
ones are passed over, because the libraries of clients add them when they save an answer.
"""

import json
from array import array
from base64 import b64decode
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

import numpy as np

from compute.answers.openai_chat import completion_logprobs, thought_items
from compute.answers.openai_tools import call_items, chat_calls, has_only_calls
from compute.answers.rankings import rank_results
from compute.answers.receipts import METADATA, RECEIPT_KEY, WRAPPERS, AnswerReceipt, receipts_in
from compute.answers.skills import Json, canonical, parse_object
from compute.answers.thinking import THOUGHT, THOUGHT_TOKENS
from p2p_aios.errors import Invalid
from p2p_aios.ledger.fairness.intervals import Estimate
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.tables.names import quoted
from p2p_aios.types.answers import Skill
from p2p_aios.types.learning import METRIC_ONE

REMARKS: Final = ("fairness", "odd_values", "tools_unused", "schema_narrowed")
"""They stand beside an output, and are not signed. The first two follow from what is proven."""
DIFFERENCES_MAX: Final = 10
_GAPS: Final = ("parity_difference", "equalized_odds_difference", "error_difference")
_NEEDED: Final = frozenset(
    {
        "message",
        "content",
        "text",
        "data",
        "embedding",
        "finish_reason",
        "is_cut",
        "relevance_score",
    }
    | {"tool_calls", "function", "name", "arguments", "id", "call_id"}
)
"""Inside of a result, they cannot be left out."""
_Check = Callable[[str, Any], None]


def fairness_remark(report: FairnessReport | None) -> Json | None:
    """The figures of a model on the test rows of its task."""
    if report is None:
        return None
    gaps = [
        {"column": column.name, **{gap: _value(getattr(column, gap)) for gap in _GAPS}}
        for column in report.columns
    ]
    return {"test_rows": report.rows, "f_per_row": _value(report.f_normalised), "gaps": gaps}


def compare_envelope(
    receipt: AnswerReceipt, remarks: Mapping[str, Any]
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The differences, and the places of the fields that were not checked.

    remarks: the true value of those `REMARKS` that the caller has derived.
    """
    if receipt.envelope is None:
        return (), ()
    walk = _EnvelopeWalk(receipt, remarks)
    walk.envelope(WRAPPERS, "", receipt.envelope)
    if any(walk.warned.values()):
        walk.differing += [place for place, is_warned in walk.warned.items() if not is_warned]
    why = "of the answer differs from what its receipt proves"
    places = list(dict.fromkeys(walk.differing))[:DIFFERENCES_MAX]
    return tuple(f"{quoted(place)} {why}" for place in places), tuple(walk.unchecked)


class _EnvelopeWalk:
    """A form says what a value must be. It is JSON in which a method can stand for a part."""

    def __init__(self, receipt: AnswerReceipt, remarks: Mapping[str, Any]) -> None:
        self._receipt, self._remarks = receipt, remarks
        self._found = receipts_in(receipt.envelope or {})
        self.differing: list[str] = []
        self.unchecked: list[str] = []
        self.warned: dict[str, bool] = {}
        """For each place that would name odd values: whether it does."""

    def envelope(self, wrappers: tuple[str, ...], place: str, given: Any) -> None:
        """wrappers: the fields in which the answer may lie further inside."""
        if not isinstance(given, dict):
            return self.differing.append(place)
        content = [{"type": "text", "text": self._json_text}]
        metadata = partial(self._beside, {RECEIPT_KEY: self._same_receipt})
        forms = {
            **{name: partial(self.envelope, wrappers[n:]) for n, name in enumerate(wrappers, 1)},
            **{name: partial(self._remark, name) for name in REMARKS},
            **dict.fromkeys(METADATA, metadata),
            **dict.fromkeys(("structuredContent", "structured_content"), self._remarked),
            **dict.fromkeys(("isError", "is_error"), False),
            "receipt": self._same_receipt,
            "receipts": [partial(self._same_receipt, index=n) for n in range(len(self._found))],
            **dict.fromkeys(("error", "tool_calls"), None),
            "content": content,
            "parts": self._parts,
            "results": partial(self._ranking, given.get("top_n")),
            "role": "ROLE_AGENT",
            "jsonrpc": "2.0",
            **self._openai_forms(given),
        }
        if not isinstance(given.get("output"), list):
            forms["output"] = partial(self._equal, self._receipt.output)
        has_result = any(given.get(name) for name in ("choices", "output"))
        if "tool_calls" in self._receipt.output and "object" in given and not has_result:
            self.differing.append(f"{place}.tool_calls".lstrip("."))
        return self._beside(forms, place, given)

    def _openai_forms(self, given: Json) -> Json:
        receipts = self._receipt.batch
        is_cut = self._receipt.output.get("finish_reason") == "length"
        status = "incomplete" if is_cut else "completed"
        text = partial(self._text, selected=given.get("selected"))
        logprobs = partial(self._equal, self._receipt.output.get("logprobs", []))
        parsed = self._parsed(self._receipt, text)
        part = {"type": "output_text", "text": text, "logprobs": logprobs, "parsed": parsed}
        item = {"id": self._free, "type": "message", "role": "assistant", "status": status}
        messages = [] if has_only_calls(self._receipt.output) else [item | {"content": [part]}]
        calls = map(self._function, self._calls(call_items, self._receipt, given))
        counts = ([own.output.get(f"{s}_tokens") for own in receipts] for s in ("input", "output"))
        read, written = (sum(n for n in numbers if type(n) is int) for numbers in counts)
        usage: Json = {"prompt_tokens": read, "input_tokens": read, "total_tokens": read + written}
        usage |= {"completion_tokens": written, "output_tokens": written}
        thought_tokens = self._receipt.output.get(THOUGHT_TOKENS, 0)
        for name in ("completion_tokens_details", "output_tokens_details"):
            usage[name] = partial(self._beside, {THOUGHT_TOKENS: thought_tokens})
        thoughts = thought_items(self._receipt.output, str(given.get("id")))
        return {
            "model": self._receipt.claim.name,
            "choices": [self._choice(given, index, own) for index, own in enumerate(receipts)],
            "output": [*thoughts, *messages, *calls],
            "output_text": text,
            "status": status,
            "incomplete_details": {"reason": "max_output_tokens"} if is_cut else None,
            "usage": partial(self._beside, usage),
            "embedding": partial(self._vector, self._receipt),
            "is_cut": self._receipt.output.get("is_cut", False),
            "data": [
                {"object": "embedding", "index": index, "embedding": partial(self._vector, own)}
                | {"receipt": partial(self._same_receipt, index=index)}
                | ({"is_cut": True} if own.output.get("is_cut") else {})
                for index, own in enumerate(receipts)
            ],
        }

    def _choice(self, given: Json, index: int, own: AnswerReceipt) -> Json:
        text = partial(self._text, own=own, selected=given.get("selected"))
        choice: Json = {"index": index, "finish_reason": own.output.get("finish_reason", "stop")}
        if given.get("object") == "text_completion":
            choice["logprobs"] = partial(self._logprob_columns, own)
            whole: Json = {"text": text}
            chunk: Json = {"text": "", "index": self._free}
        else:
            choice["logprobs"] = {"content": partial(self._equal, own.output.get("logprobs"))}
            whole = {"message": self._message(given, own, text)}
            chunk = {"delta": {"role": "assistant"}}
        if given.get("object") != "chat.completion.chunk" and not given.get("is_chunk"):
            return choice | whole
        self.unchecked.append("the text of earlier chunks")
        if "tool_calls" in own.output:
            self.unchecked.append("the tool calls of earlier chunks")
        return choice | chunk

    def _message(self, given: Json, own: AnswerReceipt, text: _Check) -> Json:
        content = self._no_text if has_only_calls(own.output) else text
        message: Json = {"role": "assistant", "content": content, "parsed": self._parsed(own, text)}
        message[THOUGHT] = partial(self._equal, own.output.get(THOUGHT))
        calls = [
            call | {"index": index, "function": self._function(call["function"])}
            for index, call in enumerate(self._calls(chat_calls, own, given))
        ]
        return message | ({"tool_calls": calls} if calls else {})

    def _calls(
        self, write: Callable[[Json, str], list[Json]], own: AnswerReceipt, given: Json
    ) -> list[Json]:
        try:
            return write(own.output, str(given.get("id")))
        except TypeError, KeyError, UnicodeError:  # an agent can sign anything
            self.differing.append("tool_calls")
            return []

    def _function(self, call: Json) -> Json:
        return call | {"parsed_arguments": partial(self._value_of, call["arguments"])}

    def _parsed(self, own: AnswerReceipt, text: _Check) -> _Check:
        """OpenAI's libraries put a structured output beside its text."""
        if own.claim.skill is Skill.CHAT:
            return partial(self._value_of, own.output.get("text"))
        return lambda place, given: text(place, json.dumps(given))

    def _value_of(self, text: Any, place: str, given: Any) -> None:
        with suppress(TypeError, ValueError, OverflowError, RecursionError):
            if _is_same(json.loads(text), given):
                return
        self.differing.append(place)

    def _no_text(self, place: str, given: Any) -> None:
        if given not in (None, ""):
            self.differing.append(place)

    def _logprob_columns(self, own: AnswerReceipt, place: str, given: Any) -> None:
        try:
            self._equal(completion_logprobs(own.output), place, given)
        except TypeError, KeyError:  # an agent can sign anything
            self.differing.append(place)

    def _ranking(self, top_n: Any, place: str, given: Any) -> None:
        """The results of `/v1/rerank`, in their order."""
        self.unchecked.append("that the receipts are of all your documents, in your order")
        try:
            self._match(rank_results(self._receipt.batch, top_n), place, given)
        except Invalid:
            self.differing.append(place)

    def _match(self, form: Any, place: str, given: Any) -> None:
        if callable(form):
            form(place, given)
        elif isinstance(form, dict) and isinstance(given, dict):
            for name in form | given:
                is_due = name in form and (given.get(name) is not None or name in _NEEDED)
                if is_due or given.get(name):
                    self._match(form.get(name), f"{place}.{name}", given.get(name))
        elif isinstance(form, list) and isinstance(given, list) and len(form) == len(given):
            for index, (own, part) in enumerate(zip(form, given, strict=True)):
                self._match(own, f"{place}[{index}]", part)
        elif isinstance(form, dict | list):
            self.differing.append(place)
        else:
            self._equal(form, place, given)

    def _beside(self, forms: Mapping[str, Any], place: str, given: Any) -> None:
        """An object that may have further fields."""
        if not isinstance(given, dict):
            self.differing.append(place)
            return
        for name, value in given.items():
            if value not in ((None,) if name in forms else (None, [], {})):
                self._match(forms.get(name, self._free), f"{place}.{name}".lstrip("."), value)

    def _free(self, place: str, _: Any) -> None:
        self.unchecked.append(place)

    def _equal(self, true: Any, place: str, given: Any) -> None:
        """As JSON: 1.0 is 1, and true is not."""
        with suppress(Invalid):
            if canonical(given) == canonical(true):
                return
        self.differing.append(place)

    def _same_receipt(self, place: str, given: Any, index: int = 0) -> None:
        """No other receipt may stand beside the one that is checked."""
        if given is not (found := self._found[index]):
            short = {name: part for name, part in found["output"].items() if name != "embedding"}
            is_short = isinstance(given, dict) and given.get("output") == short
            self._equal(found | {"output": short} if is_short else found, place, given)

    def _remark(self, name: str, place: str, given: Any) -> None:
        if name == "odd_values":
            self.warned[place] = bool(given)
        if name in self._remarks:
            self._equal(self._remarks[name], place, given)
        elif given:
            self.unchecked.append(place)

    def _remarked(self, place: str, given: Any) -> None:
        """The output, with remarks among its fields."""
        if isinstance(given, dict):
            self.warned[f"{place}.odd_values"] = False
            for name in filter(given.__contains__, REMARKS):
                self._remark(name, f"{place}.{name}", given[name])
            given = {name: value for name, value in given.items() if name not in REMARKS}
        self._equal(self._receipt.output, place, given)

    def _text(
        self, place: str, given: Any, own: AnswerReceipt | None = None, selected: Any = None
    ) -> None:
        own = own or self._receipt
        if own.claim.skill in (Skill.CHAT, Skill.COMPLETE):
            self._equal(own.output.get("text"), place, given)
        elif (fields := _fields_of(given)) is None:
            self.differing.append(place)
        elif own is not self._receipt:
            # Odd values are derived for the first receipt only.
            fields.pop("odd_values", None)
            self.unchecked.append(f"{place}.odd_values")
            self._equal(own.output, place, fields)
        elif selected and selected == sorted(fields):
            self.unchecked.append("which fields the schema has selected")
            self._remarked(place, own.output | fields)
            if "odd_values" not in fields:
                del self.warned[f"{place}.odd_values"]
        else:
            self._remarked(place, fields)

    def _json_text(self, place: str, given: Any) -> None:
        self._remarked(place, _fields_of(given))

    def _parts(self, place: str, given: Any) -> None:
        """A caller of A2A chooses the text, the data, or both. Calls are only in the data."""
        text = {"text": self._text, "mediaType": "text/plain"}
        data = {"data": self._remarked, "mediaType": "application/json"}
        form = [text, data]
        if isinstance(given, list) and len(given) == 1 and isinstance(given[0], dict):
            form = [data if given[0].get("data") or "tool_calls" in self._receipt.output else text]
        self._match(form, place, given)

    def _vector(self, own: AnswerReceipt, place: str, given: Any) -> None:
        """Clients ask for float32 in base64, and save the numbers that they make of it."""
        true = _float32s(own.output.get("embedding"))
        if true is None or true != _float32s(given):
            self.differing.append(place)


def _is_same(true: Any, given: Any) -> bool:
    """As JSON. Unlike canonical JSON, it keeps all digits of an integer, which may be an id."""
    if isinstance(true, dict) and isinstance(given, dict):
        return true.keys() == given.keys() and all(_is_same(true[key], given[key]) for key in true)
    if isinstance(true, list) and isinstance(given, list):
        return len(true) == len(given) and all(map(_is_same, true, given))
    if type(true) is int and type(given) is float:
        return float(true) == given
    return isinstance(true, bool) == isinstance(given, bool) and bool(true == given)


def _fields_of(text: Any) -> Json | None:
    with suppress(Invalid):
        return parse_object(text if isinstance(text, str) else "", "a text")
    return None


def _float32s(vector: Any) -> list[float] | None:
    with suppress(TypeError, ValueError, OverflowError):
        if isinstance(vector, str):
            return [*map(float, np.frombuffer(b64decode(vector, validate=True), "<f4"))]
        return array("f", vector).tolist()
    return None


def _value(estimate: Estimate | None) -> float | None:
    return None if estimate is None else estimate.value / METRIC_ONE
