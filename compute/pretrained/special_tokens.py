"""The names of special tokens: those that llama.cpp knows, and how a text is searched for any.

Receipts depend on these lists. A name may be added only for tokenizers that have not yet run.
"""

import re
from collections.abc import Container, Iterable, Mapping
from itertools import groupby
from typing import Final

FIM_NAMES: Final = {
    "fim_pre": ("<|fim_prefix|>", "<fim_prefix>", "<｜fim▁begin｜>", "<PRE>", "▁<PRE>"),
    "fim_suf": ("<|fim_suffix|>", "<fim_suffix>", "<｜fim▁hole｜>", "<SUF>", "▁<SUF>"),
    "fim_mid": ("<|fim_middle|>", "<fim_middle>", "<｜fim▁end｜>", "<MID>", "▁<MID>"),
    "fim_pad": ("<|fim_pad|>", "<fim_pad>", "<PAD>", "[PAD]"),
    "fim_rep": ("<|repo_name|>", "<reponame>"),
    "fim_sep": ("<|file_sep|>",),
}
"""The control tokens for filling in the middle (FIM), if the file does not give their numbers."""
FIM_END_ROLES: Final = ("fim_pad", "fim_rep", "fim_sep")
_END_NAMES: Final = (
    *("<|im_end|>", "<|endoftext|>", "<|eot_id|>", "<|eom_id|>", "<|end_of_text|>", "<|end|>"),
    *("</s>", "<eos>", "<EOT>", "<end_of_turn>", "<end_of_utterance>", "<｜end▁of▁sentence｜>"),
)
_GEMMA4_END_NAMES: Final = ("<turn|>", "<|tool_response>")
_BRANCHING_DEPTH: Final = 12
_CONTROL_NAME: Final = re.compile(r"<\|.+\|>|</?tool_(call|response)>")


def list_end_names(names: Container[str], is_gemma4: bool) -> list[str]:
    """List those of a vocabulary's names that end an answer."""
    ends = list(_END_NAMES)
    if is_gemma4:
        ends.remove("</s>")  # It only closes a tag of HTML.
        ends += _GEMMA4_END_NAMES
    return [name for name in ends if name in names]


def find_end_tokens(numbers: Mapping[str, int]) -> set[int]:
    """Find the tokens of a tokenizer.json at which its GGUF file would end an answer."""
    names = list_end_names(numbers, is_gemma4=numbers.keys() >= set(_GEMMA4_END_NAMES))
    names += [name for role in FIM_END_ROLES for name in FIM_NAMES[role] if name in numbers]
    return {numbers[name] for name in names}


def find_control_tokens(added: Mapping[int, str]) -> set[int]:
    """Find those that frame turns, calls and results. Many models do not mark them as special."""
    return {number for number, name in added.items() if _CONTROL_NAME.fullmatch(name)}


def any_name(names: Iterable[str], depth: int = _BRANCHING_DEPTH) -> str:
    """A regular expression for the longest of these names that begins at a place.

    It branches at each of the first characters, because Gemma 3 has over 6,000 similar names.
    """
    if not depth:
        return "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    branches = [
        f"{re.escape(first)}(?:{any_name([name[1:] for name in alike], depth - 1)})"
        if first
        else ""
        for first, alike in groupby(sorted(names, reverse=True), key=lambda name: name[:1])
    ]
    return "|".join(branches) if branches else "(?!)"
