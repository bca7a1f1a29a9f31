"""Two texts as one sequence, which a cross-encoder reads."""

from dataclasses import dataclass

from tokenizers import Tokenizer


@dataclass(frozen=True, slots=True)
class EncodedPair:
    tokens: list[int]
    types: list[int]
    """The token type of each. BERT tells the two texts apart by it."""
    is_cut: bool


def join_pair(tokenizer: Tokenizer, first: str, second: str, context: int) -> EncodedPair:
    """Cuts as `truncation="longest_first"` does in transformers."""
    room = max(0, context - tokenizer.num_special_tokens_to_add(True))
    encodings = [tokenizer.encode(text, add_special_tokens=False) for text in (first, second)]
    is_cut = sum(map(len, encodings)) > room
    if is_cut:
        shorter, longer = sorted(encodings, key=len)
        kept = min(len(shorter), room // 2)
        for encoding, length in ((shorter, kept), (longer, room - kept)):
            # The library keeps the pieces of the last cut, and joins each with each of the other
            # text. After two cuts, that is only one token.
            encoding.truncate(length + 1)
            encoding.truncate(length)
    joined = tokenizer.post_process(encodings[0], encodings[1])
    return EncodedPair(joined.ids, joined.type_ids, is_cut)
