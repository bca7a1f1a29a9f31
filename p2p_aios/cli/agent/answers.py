"""Inputs and outputs of agents, for people. They come from others, so any shape is shown."""

import json
from collections.abc import Sequence
from contextlib import suppress
from math import isqrt
from typing import Any, Final

SHOWN_CHARS_MAX: Final = 600
SHOWN_NUMBERS: Final = 4
_CUT: Final = "the model has read only the beginning of the text"
_PROBLEMS: Final = {
    "out_of_range": "far from what the model has learned",
    "missing": "missing, and counts as the average",
}


def answer_fields(output: dict[str, Any], fairness: dict[str, Any] | None = None) -> dict[str, str]:
    with suppress(LookupError, TypeError, ValueError, AttributeError):
        return _known_fields(output) | (_fairness_fields(fairness) if fairness else {})
    return {"answer": brief(output)}


def call_fields(output: dict[str, Any]) -> dict[str, str]:
    """The tools that a model asks its caller to run, each on one line."""
    try:
        calls = [f"{call['name']} {call['arguments']}" for call in output.get("tool_calls", ())]
    except (LookupError, TypeError):
        calls = [brief(output["tool_calls"])]
    return {f"tool_call_{number}": one_line(call) for number, call in enumerate(calls, 1)}


def odd_fields(odd_values: Sequence[Any]) -> dict[str, str]:
    try:
        told = "; ".join(f"{odd['feature']} is {_PROBLEMS[odd['problem']]}" for odd in odd_values)
    except (LookupError, TypeError):
        told = brief(odd_values)
    return {"odd_values": told} if told else {}


def brief(value: Any) -> str:
    match value:
        case {"pixels": str(pixels), **rest} if not rest and len(pixels) > SHOWN_CHARS_MAX:
            return "an image of {0} × {0} pixels".format(isqrt(len(pixels) // 4))
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}…"


def one_line(text: str) -> str:
    """So that no result can pass for a line of the verdict."""
    line = " ".join(text.split())
    return line if len(line) <= SHOWN_CHARS_MAX else f"{line[:SHOWN_CHARS_MAX]}…"


def _known_fields(output: dict[str, Any]) -> dict[str, str]:
    if "text" in output:
        return {"answer": str(output["text"])} | call_fields(output)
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
    if reasons := output.get("reasons"):
        fields["reasons"] = ", ".join(f"{r['feature']} {r['effect']:+g}" for r in reasons)
    if unknown := output.get("unknown_values"):
        fields["warning"] = f"the model has not learned the value of {', '.join(unknown)}"
    if output.get("truncated"):
        fields["warning"] = _CUT
    return fields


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
