"""Two texts as one sequence, which a cross-encoder reads."""

from dataclasses import dataclass

from tokenizers import Encoding, Tokenizer


@dataclass(frozen=True, slots=True)
class EncodedPair:
    tokens: list[int]
    types: list[int]
    """The token type of each. BERT tells the two texts apart by it."""
    is_cut: bool


def join_pair(
    tokenizer: Tokenizer, first: str, second: str, context: int, second_max: int | None, side: str
) -> EncodedPair:
    """Cuts as `truncation="longest_first"` does in transformers, after `second_max`."""
    room = max(0, context - tokenizer.num_special_tokens_to_add(True))
    encodings = [tokenizer.encode(text, add_special_tokens=False) for text in (first, second)]
    whole = sum(map(len, encodings))
    if second_max is not None:
        _cut(encodings[1], second_max, "right")
    if sum(map(len, encodings)) > room:
        shorter, longer = sorted(encodings, key=len)
        kept = min(len(shorter), room // 2)
        _cut(shorter, kept, side)
        _cut(longer, room - kept, side)
    joined = tokenizer.post_process(encodings[0], encodings[1])
    return EncodedPair(joined.ids, joined.type_ids, sum(map(len, encodings)) < whole)


def _cut(encoding: Encoding, length: int, side: str) -> None:
    # The library keeps the pieces of the last cut, and joins each with each of the other text.
    # After two cuts, that is only one token.
    encoding.truncate(length + 1, direction=side)
    encoding.truncate(length, direction=side)
