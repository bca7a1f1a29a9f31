"""The ways from plain text to tokens: byte-level BPE, SentencePiece's BPE, and that of Gemma 4.

All join the best pair of neighbours again and again, and of equally good pairs the first. The
library `tokenizers` has no equally good pairs, so it cannot give llama.cpp's tokens for the scores
of a file. It only splits words here, because its tables of Unicode are pinned, unlike Python's.

Receipts depend on these tokens: a pre-tokenizer may be added, but none may change.
"""

import heapq
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from tokenizers import Regex, pre_tokenizers

from compute.pretrained.config import malformed
from compute.pretrained.text import BYTE_OF

SPACE: Final = "▁"
"""How SentencePiece writes a space."""
_LETTER_OF: Final = {byte: letter for letter, byte in BYTE_OF.items()}


@dataclass(frozen=True, slots=True)
class PreTokenizer:
    """What a name in `tokenizer.ggml.pre` stands for."""

    patterns: tuple[str, ...]
    """Each splits the words of the one before it."""
    ignores_merges: bool = False
    """Whether a word that is a token stays whole."""
    adds_bos: bool = False
    """Unless the file says otherwise."""


_LEAD: Final = r"[^\r\n\p{L}\p{N}]?"
_SIGNS: Final = r" ?[^\s\p{L}\p{N}]+"
_SPACES: Final = r"\s*[\r\n]+|\s+(?!\S)|\s+"
_ENDING: Final = "'(?:[sStTmMdD]|[rRvV][eE]|[lL][lL])"
_WORD: Final = rf"{_ENDING}|{_LEAD}\p{{L}}+"
_GPT2: Final = rf"'(?:[stmd]|re|ve|ll)| ?\p{{L}}+| ?\p{{N}}+|{_SIGNS}|\s+(?!\S)|\s+"
_LLAMA3: Final = rf"{_WORD}|\p{{N}}{{1,3}}|{_SIGNS}[\r\n]*|{_SPACES}"
_QWEN2: Final = rf"{_WORD}|\p{{N}}|{_SIGNS}[\r\n]*|{_SPACES}"
_MARKED_SIGNS: Final = r" ?[^\s\p{L}\p{M}\p{N}]+"
_QWEN35: Final = rf"{_ENDING}|{_LEAD}[\p{{L}}\p{{M}}]+|\p{{N}}|{_MARKED_SIGNS}[\r\n]*|{_SPACES}"
# llama.cpp knows only the case of ASCII's letters. All others count as both.
_UPPER: Final = r"[\p{L}\p{M}&&[^a-z]]"
_LOWER: Final = r"[\p{L}\p{M}&&[^A-Z]]"
_CASED: Final = f"{_LEAD}{_UPPER}*{_LOWER}+|{_LEAD}{_UPPER}+{_LOWER}*"
_TEKKEN: Final = rf"{_CASED}|\p{{N}}|{_SIGNS}[\r\n/]*|{_SPACES}"
_GPT4O: Final = rf"(?:{_CASED})(?:{_ENDING})?|\p{{N}}{{1,3}}|{_SIGNS}[\r\n/]*|{_SPACES}"
_EASTERN: Final = r"[\u0800-\u9fa5\uac00-\ud7ff&&\S]+"
PRE_TOKENIZERS: Final = {
    name: rule
    for names, rule in {
        "llama-bpe llama3 llama-v3 falcon3": PreTokenizer((_LLAMA3,), True, True),
        "smaug-bpe dbrx": PreTokenizer((_LLAMA3,)),
        "qwen2 deepseek-r1-qwen megrez": PreTokenizer((_QWEN2,)),
        "qwen35": PreTokenizer((_QWEN35,)),
        "glm4": PreTokenizer((_LLAMA3,), ignores_merges=True),
        "gpt-4o": PreTokenizer((_GPT4O,)),
        "smollm starcoder refact": PreTokenizer((r"\p{N}", _GPT2)),
        "tekken": PreTokenizer((_TEKKEN,), True, True),
        "gpt-2 mpt olmo": PreTokenizer((_GPT2,)),
        "deepseek-coder": PreTokenizer((r"[\r\n]", r"\s?\p{L}+", r"\s?\p{P}+", _EASTERN, r"\p{N}")),
    }.items()
    for name in names.split()
}


class BytePairs:
    """Joins the bytes of each word in the order of a list of merges."""

    def __init__(
        self, numbers: Mapping[str, int], merges: Sequence[str], rule: PreTokenizer
    ) -> None:
        self._numbers, self._ignores_merges = numbers, rule.ignores_merges
        self._ranks = _rank_merges(merges)
        steps = [pre_tokenizers.Split(Regex(pattern), "isolated") for pattern in rule.patterns]
        self._splitter = pre_tokenizers.Sequence(steps)

    def split_words(self, text: str) -> list[str]:
        return [word for word, _ in self._splitter.pre_tokenize_str(text)]

    def encode_word(self, word: str) -> list[int]:
        """The tokens of a word. A byte for which there is none is left out, as in llama.cpp."""
        numbers, letters = self._numbers, word.encode().decode("latin-1").translate(_LETTER_OF)
        if self._ignores_merges and letters in numbers:
            return [numbers[letters]]
        tokens = []
        for piece in _merge(letters, self._ranks.get, " "):
            if piece in numbers:
                tokens.append(numbers[piece])
            else:
                tokens += [numbers[letter] for letter in piece if letter in numbers]
        return tokens

    def count_least(self, word: str) -> int:
        """Bound the number of a word's tokens from below, without merging."""
        letters = word.encode().decode("latin-1").translate(_LETTER_OF)
        kept = sum(map(self._numbers.__contains__, letters))
        return kept // _longest_token(self._numbers, letters)


class SentencePieces:
    """Joins characters to the tokens with the highest scores. Unknown ones become bytes."""

    def __init__(self, numbers: Mapping[str, int], scores: Sequence[float]) -> None:
        self._numbers = numbers
        self._ranks = {name: -scores[number] for name, number in numbers.items()}
        self._joins_words = any(SPACE in name.lstrip(SPACE) for name in numbers)
        self._bytes = _find_byte_tokens(numbers)

    def split_words(self, text: str) -> list[str]:
        text = text.replace(" ", SPACE)
        return [text] if self._joins_words else re.split(f"(?<=[^{SPACE}])(?={SPACE})", text)

    def encode_word(self, word: str) -> list[int]:
        return _number_pieces(_merge(word, self._ranks.get, ""), self._numbers, self._bytes)

    def count_least(self, word: str) -> int:
        """Bound the number of a word's tokens from below, without merging."""
        return len(word) // _longest_token(self._numbers, word)


class CharacterPairs:
    """Joins the characters of each line in the order of a list of merges, as Gemma 4 does."""

    def __init__(self, numbers: Mapping[str, int], merges: Sequence[str]) -> None:
        self._numbers, self._ranks = numbers, _rank_merges(merges)
        self._bytes = _find_byte_tokens(numbers)

    def split_words(self, text: str) -> list[str]:
        return re.findall(r"[^\n]+|\n+", text.replace(" ", SPACE))

    def encode_word(self, word: str) -> list[int]:
        if word.startswith("\n") and word in self._numbers:
            return [self._numbers[word]]
        return _number_pieces(_merge(word, self._ranks.get, " "), self._numbers, self._bytes)

    def count_least(self, word: str) -> int:
        """Bound the number of a word's tokens from below, without merging."""
        return len(word) // _longest_token(self._numbers, word)


def _rank_merges(merges: Sequence[str]) -> dict[str, int]:
    """Of a merge that is listed twice, the first counts."""
    return dict(zip(reversed(merges), range(len(merges), 0, -1), strict=True))


def _find_byte_tokens(numbers: Mapping[str, int]) -> list[int]:
    try:
        return [numbers[f"<0x{byte:02X}>"] for byte in range(256)]
    except KeyError as missing:
        raise malformed(f"its tokenizer lacks the byte token {missing}") from None


def _number_pieces(
    pieces: Sequence[str], numbers: Mapping[str, int], byte_tokens: Sequence[int]
) -> list[int]:
    """Give each piece its token, or else those of its bytes."""
    tokens = []
    for piece in pieces:
        if piece in numbers:
            tokens.append(numbers[piece])
        else:
            tokens += [byte_tokens[byte] for byte in piece.encode()]
    return tokens


def _longest_token(numbers: Mapping[str, int], letters: str) -> int:
    """Measure the longest token that has no other letters than these."""
    return max(map(len, filter(set(letters).issuperset, numbers)), default=1)


def _merge(word: str, rank_of: Callable[[str], float | None], between: str) -> list[str]:
    """Join neighbours, the lowest rank first. between: parts the two in a key of `rank_of`."""
    pieces = [*word, ""]  # Each stays at the place of its first character.
    before = list(range(-1, len(word)))
    queue: list[tuple[float, int, int, int]] = []

    def offer(left: int, right: int) -> None:
        first, second = pieces[left], pieces[right]
        if first and second and (rank := rank_of(first + between + second)) is not None:
            heapq.heappush(queue, (rank, left, right, right + len(second)))

    for place in range(1, len(word)):
        offer(place - 1, place)
    while queue:
        _, left, right, end = heapq.heappop(queue)
        if pieces[left] and right + len(pieces[right]) == end:
            pieces[left], pieces[right], before[end] = word[left:end], "", left
            offer(before[left], left)
            offer(left, end)
    return list(filter(None, pieces))
