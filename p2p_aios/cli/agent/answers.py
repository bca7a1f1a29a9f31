"""Inputs and outputs of agents, for people. They come from others, so any shape is shown."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from math import isqrt
from typing import Any, Final

PIXEL_CHARS_MAX: Final = 600
TENSOR_CHARS_MAX: Final = 200
SHOWN_NUMBERS: Final = 4
_TEXT_OR_GAP: Final = re.compile(r'("(?:[^"\\]|\\.)*+"?)|\s+')
_CUT: Final = "the model has read only the beginning of the text"
_ENDED: Final = "the answer was cut off at its limit of tokens"
_PROBLEMS: Final = {
    "out_of_range": "far from what the model has learned",
    "missing": "missing, and counts as the average",
}


def answer_fields(output: dict[str, Any], fairness: dict[str, Any] | None = None) -> dict[str, str]:
    with suppress(LookupError, TypeError, ValueError, AttributeError):
        return _known_fields(output) | (_fairness_fields(fairness) if fairness else {})
    return {"answer": show_value(output)}


def call_fields(output: dict[str, Any]) -> dict[str, str]:
    """The tools that a model asks its caller to run, each on one line."""
    try:
        calls = [
            show_call(call["name"], call["arguments"]) for call in output.get("tool_calls", ())
        ]
    except LookupError, TypeError:
        calls = [show_value(output["tool_calls"])]
    return {f"tool_call_{number}": call for number, call in enumerate(calls, 1)}


def odd_fields(odd_values: Sequence[Any]) -> dict[str, str]:
    try:
        told = "; ".join(f"{odd['feature']} is {_PROBLEMS[odd['problem']]}" for odd in odd_values)
    except LookupError, TypeError:
        told = show_value(odd_values)
    return {"odd_values": told} if told else {}


def show_value(value: Any) -> str:
    """As JSON, and whole, so that nothing hides behind a long beginning."""
    match value:
        case {"pixels": str(pixels), **rest} if not rest and len(pixels) > PIXEL_CHARS_MAX:
            return "an image of {0} × {0} pixels".format(isqrt(len(pixels) // 4))
    return json.dumps(value, ensure_ascii=False)


def show_call(tool: str, arguments: str) -> str:
    """Without the layout of its JSON. The texts in it stay as they are."""
    return _TEXT_OR_GAP.sub(lambda match: match[1] or " ", f"{tool} {arguments}")


def _known_fields(output: dict[str, Any]) -> dict[str, str]:
    if "outputs" in output:
        rest = {name: value for name, value in output.items() if name != "outputs"}
        named = {f"output {name}": _shorten(value) for name, value in output["outputs"].items()}
        warning = {"warning": _CUT} if output.get("truncated") else {}
        return (_known_fields(rest) if "decision" in rest else {}) | named | warning
    if "text" in output:
        warning = {"warning": _ENDED} if output.get("finish_reason") == "length" else {}
        thought = {"thought": str(told)} if (told := output.get("reasoning_content")) else {}
        return thought | {"answer": str(output["text"])} | call_fields(output) | warning
    if "embedding" in output:
        first = ", ".join(f"{value:.4f}" for value in output["embedding"][:SHOWN_NUMBERS])
        shown = f"{first}, … ({len(output['embedding'])} numbers; --json has all)"
        return {"embedding": shown} | ({"warning": _CUT} if output.get("is_cut") else {})
    if "score" in output:
        warning = {"warning": _CUT} if output.get("is_cut") else {}
        return {"score": f"{output['score']:.6g}"} | warning
    if "items" in output:
        return {"items": _ranked(output["items"], "item") or "there are no others"}
    decision = output["decision"]
    fields = {"decision": f"{decision:.8g}" if isinstance(decision, float) else str(decision)}
    if "classes" in output:
        if output["abstained"]:
            fields["decision"] = "none: the model is too unsure"
        fields["probabilities"] = _ranked(output["classes"], "class")
    if "scores" in output:
        fields["scores"] = _shorten(output["scores"])
    if reasons := output.get("reasons"):
        fields["reasons"] = ", ".join(f"{r['feature']} {r['effect']:+g}" for r in reasons)
    if unknown := output.get("unknown_values"):
        fields["warning"] = f"the model has not learned the value of {', '.join(unknown)}"
    if output.get("truncated"):
        fields["warning"] = _CUT
    return fields


def _shorten(tensor: Any) -> str:
    shown = show_value(tensor)
    if len(shown) <= TENSOR_CHARS_MAX:
        return shown
    return f"{shown[:TENSOR_CHARS_MAX].rpartition(' ')[0]} … (the receipt has all)"


def _ranked(entries: list[dict[str, Any]], name: str) -> str:
    return ", ".join(f"{entry[name]} ({_percent(entry['probability'])})" for entry in entries)


def _percent(probability: float) -> str:
    """Rounding must not make a model seem certain."""
    shown = f"{probability:.1%}"
    return {"100.0%": ">99.9%", "0.0%": "<0.1%"}.get(shown, shown)


def _fairness_fields(fairness: dict[str, Any]) -> dict[str, str]:
    gaps = (gap for gap in fairness["gaps"] if gap["parity_difference"] is not None)
    told = ", ".join(f"{gap['parity_difference']:.3f} by {gap['column']}" for gap in gaps)
    return (
        {"fairness": f"parity gap {told}, on {fairness['test_rows']:,} test rows"} if told else {}
    )
