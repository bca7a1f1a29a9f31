"""Operators for texts. None depends on the machine's locale or on Python's tables of Unicode."""

import re
from itertools import pairwise, repeat
from math import prod
from typing import Final, Literal, TypeAlias, get_args

import numpy as np

from compute.exact.graph.calls import Call
from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.hidden import agreed, aligned, joint_shape
from compute.exact.graph.meter import CALL_WORK, OBJECT_WORK, check, count_values
from compute.exact.graph.registry import Flag, Singles, Texts, operator
from compute.exact.graph.tables.letter_case import change_case
from compute.exact.graph.tables.lists import COMPARING_WORK, Longs, check_lists, check_range, one_of
from compute.exact.graph.tables.patterns import Pattern

Locale: TypeAlias = Literal[
    "", "C", "POSIX", "C.UTF-8", "C.utf8", "en_US", "en_US.UTF-8", "en_US.utf8"
]
TokenPattern: TypeAlias = Literal[
    "[a-zA-Z0-9_]+",
    "[a-zA-Z]+",
    "[a-z]+",
    r"\w+",
    r"\w\w+",
    r"\w{2,}",
    r"\b\w+\b",
    r"\b\w\w+\b",
    r"\S+",
    "[^ ]+",
    ".",
]
"""Python finds these in linear time, and finds what RE2 does. A dot also takes line breaks."""

_FINDERS: Final = {
    pattern: re.compile(pattern.replace(r"\S", r"[^\t\n\f\r ]"), re.ASCII | re.DOTALL).findall
    for pattern in get_args(TokenPattern)
}
_TEXT_BYTES: Final = 96
"""A text without its characters, or a list without its items."""
_CHARACTER_BYTES: Final = 4
_CHARACTER_WORK: Final = OBJECT_WORK // 2
_NO_TEXTS: Final = np.empty(0, TEXT)


@operator("StringNormalizer")
class StringNormalizer:
    """Drops the texts that are stop words, and changes the case of the others."""

    def __init__(
        self,
        call: Call,
        *,
        case_change_action: Literal["NONE", "LOWER", "UPPER"] = "NONE",
        is_case_sensitive: Flag = 0,
        locale: Locale = "",
        stopwords: Texts = _NO_TEXTS,
    ) -> None:
        self._case, self._is_ascii_only = case_change_action, locale in ("C", "POSIX")
        self._compared_case = "NONE" if is_case_sensitive else "LOWER"
        words = stopwords.ravel().tolist()
        call.make((len(words),), _TEXT_BYTES, 2 * OBJECT_WORK)
        call.make((sum(map(len, words)),), _CHARACTER_BYTES, _CHARACTER_WORK)
        self._stopwords = frozenset(self._change(words, self._compared_case))

    def __call__(self, call: Call, x: Texts) -> Tensor:
        check(x.ndim > 1 and x.shape[1:-1] in ((), (1,)), "the texts must be one list")
        _charge_copies(call, x)
        call.spend(10 * CALL_WORK)
        if self._stopwords:
            words = self._change(x.ravel().tolist(), self._compared_case)
            stays = np.array([word not in self._stopwords for word in words], bool).reshape(x.shape)
            x = x[stays].reshape(*x.shape[:-1], agreed(stays.sum(axis=-1).ravel().tolist()))
        if not x.size:
            return np.full((*x.shape[:-1], 1), "", TEXT)
        return np.array(self._change(x.ravel().tolist(), self._case), TEXT).reshape(x.shape)

    def _change(self, texts: list[str], case: str) -> list[str]:
        return texts if case == "NONE" else change_case(texts, case, self._is_ascii_only)


@operator("StringConcat")
def string_concat(call: Call, a: Texts, b: Texts) -> Tensor:
    a, b = aligned(a, b)
    shape = joint_shape(a.shape, b.shape)
    call.make(shape[1:], 24, OBJECT_WORK)
    call.spend(20 * CALL_WORK)
    _charge_copies(call, np.stack([np.broadcast_to(x, shape) for x in (a, b)], axis=1))
    joined: Tensor = a + b
    return joined


@operator("Tokenizer")
def tokenizer(
    call: Call,
    x: Texts,
    *,
    tokenexp: TokenPattern,
    mark: Literal[0],
    mincharnum: int,
    pad_value: str,
) -> Tensor:
    """Add an axis with the words of each text. The operator is that of `com.microsoft`."""
    del mark
    check(x.ndim in (2, 3) and x.size, "the texts must be a list or a matrix")
    characters = _count_characters(call, x)
    call.make((characters,), _TEXT_BYTES, _CHARACTER_WORK)
    call.make(x.shape[1:], 2 * _TEXT_BYTES, 4 * OBJECT_WORK)
    lists = list(map(_FINDERS[tokenexp], x.ravel().tolist()))
    if mincharnum > 1:
        lists = [[word for word in words if len(word) >= mincharnum] for words in lists]
    counts, texts = list(map(len, lists)), x.size // len(x)
    width = agreed([max(counts[at : at + texts]) for at in range(0, x.size, texts)])
    call.make((texts, width), 16, _CHARACTER_WORK)
    call.keep_texts(_TEXT_BYTES * texts * width + _CHARACTER_BYTES * characters)
    for words in lists:
        words += [pad_value] * (width - len(words))
    return np.array(lists, TEXT).reshape(*x.shape, width)


@operator("RegexFullMatch")
class RegexFullMatch:
    def __init__(self, call: Call, *, pattern: str) -> None:
        self._pattern = Pattern(call, pattern)

    def __call__(self, call: Call, x: Texts) -> Tensor:
        call.spend(self._pattern.work * _count_characters(call, x, least=16))
        call.make(x.shape[1:], _TEXT_BYTES, 2 * OBJECT_WORK)
        texts = x.ravel().tolist()
        matches = set(filter(self._pattern.matches, set(texts)))
        return np.fromiter(map(matches.__contains__, texts), bool, x.size).reshape(x.shape)


@operator("TfIdfVectorizer")
class TfIdfVectorizer:
    """Counts the n-grams of its pool. Weights are in the order of the pool, too."""

    def __init__(
        self,
        call: Call,
        *,
        mode: Literal["TF", "IDF", "TFIDF"],
        min_gram_length: int,
        max_gram_length: int,
        max_skip_count: int,
        ngram_counts: Longs,
        ngram_indexes: Longs,
        pool_int64s: Longs | None = None,
        pool_strings: Texts | None = None,
        weights: Singles | None = None,
    ) -> None:
        pool = one_of(pool_int64s, pool_strings)
        check(0 < min_gram_length <= max_gram_length and max_skip_count >= 0, "a length is wrong")
        call.make((len(pool) + ngram_indexes.size,), 64, 3 * OBJECT_WORK)
        call.spend(CALL_WORK * (30 + ngram_counts.size))
        words = _spell(pool)
        grams = _cut_grams(words, ngram_counts.ravel().tolist())
        check(ngram_indexes.shape == (len(grams),), "each n-gram needs one index")
        self._columns = dict(zip(grams, ngram_indexes.tolist(), strict=True))
        check(len(self._columns) == len(grams), "an n-gram occurs twice")
        self._width = int(ngram_indexes.max()) + 1
        check_range(ngram_indexes, self._width, "column")
        call.make((self._width,), 12)
        self._weights = np.ones(self._width, np.float32)
        if mode != "TF" and weights is not None and weights.size:
            check_lists(weights, ngram_indexes)
            check(np.bincount(ngram_indexes).max() == 1, "a column has two weights")
            self._weights[ngram_indexes] = weights
        self._lengths = range(min_gram_length, min(max_gram_length, ngram_counts.size) + 1)
        self._word_work = 2 * OBJECT_WORK + COMPARING_WORK * max(map(len, words))
        self._mode, self._skips, self._kind = mode, max_skip_count, pool.dtype.kind

    def __call__(self, call: Call, x: Tensor) -> Tensor:
        check(x.ndim in (2, 3), "the words must be a list or a matrix")
        check(x.dtype.kind == self._kind, "the input and the pool differ in their types")
        call.make((*x.shape[1:-1], self._width), 4)
        call.make(x.shape[1:], _TEXT_BYTES, OBJECT_WORK)
        y, count = np.zeros(prod(x.shape[:-1]) * self._width, np.float32), x.shape[-1]
        words, places = _spell(x), []
        for length in self._lengths[:count]:
            steps = 1 if length == 1 else min(self._skips + 1, (count - 1) // (length - 1))
            call.make((*x.shape[1:], steps, length), 64, self._word_work)
            call.spend(2 * CALL_WORK * steps)
            for step in range(1, steps + 1):
                places += self._find(words, count, length, step)
        found = np.array(places, np.int64)
        weights = self._weights[found % self._width]
        if self._mode == "IDF":
            y[found] = weights
        else:
            np.add.at(y, found, weights)
        return y.reshape(*x.shape[:-1], self._width)

    def _find(self, words: list[str], count: int, length: int, step: int) -> list[int]:
        """Give the places of n-grams in the flat output. words: so many of each text."""
        grams = zip(*(words[at * step :] for at in range(length)), strict=False)
        starts, width = count - (length - 1) * step, self._width
        return [
            at // count * width + column
            for at, column in enumerate(map(self._columns.get, grams, repeat(-1)))
            if column >= 0 and at % count < starts
        ]


def _spell(words: Tensor) -> list[str]:
    """Numbers become texts, whose hashes a stranger cannot make collide."""
    items = words.ravel().tolist()
    return items if words.dtype == TEXT else list(map(str, items))


def _cut_grams(words: list[str], starts: list[int]) -> list[tuple[str, ...]]:
    """starts: where those of one word begin, those of two, and so on."""
    grams: list[tuple[str, ...]] = []
    for length, (start, end) in enumerate(pairwise([*starts, len(words)]), 1):
        is_fitting = 0 <= start <= end <= len(words) and not (end - start) % length
        check(is_fitting, "the counts do not fit the pool")
        grams += (tuple(words[at : at + length]) for at in range(start, end, length))
    return grams


def _charge_copies(call: Call, x: Tensor) -> None:
    characters, count = _count_characters(call, x), count_values(x.shape[1:])
    size_bytes = _TEXT_BYTES * count + _CHARACTER_BYTES * characters
    call.make((), 2 * size_bytes, 2 * OBJECT_WORK * count + _CHARACTER_WORK * characters)
    call.keep_texts(size_bytes)


def _count_characters(call: Call, x: Tensor, least: int = 256) -> int:
    """Round those of a row up to a power of two, so that rows stay together. Raises Apart."""
    call.make(x.shape[1:], 16, OBJECT_WORK)
    counts = (sum(map(len, texts)) for texts in x.reshape(len(x), -1).tolist())
    return agreed([least if count <= least else 1 << (count - 1).bit_length() for count in counts])
