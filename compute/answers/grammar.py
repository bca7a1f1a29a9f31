"""Constrained decoding: which tokens keep an answer inside a grammar.

llguidance computes the masks. Its limits count work, not time, and the work depends on what its
lexer has cached. So each answer compiles a matcher of its own. Answers share only the vocabulary,
which never changes. The library's `deep_copy` shares the lexer, so drafts compile a second matcher.

Syntax: https://github.com/guidance-ai/llguidance/blob/main/docs/syntax.md
"""

import codecs
import json
from contextlib import suppress
from copy import copy
from functools import lru_cache
from types import SimpleNamespace
from typing import Final
from weakref import WeakKeyDictionary

import numpy as np
from llguidance import LLMatcher, LLParserLimits, LLTokenizer, TokenizerWrapper
from numpy.typing import NDArray

from compute.answers.json_schemas import narrow_schema
from compute.answers.narrowings import Narrowing
from compute.answers.schema_rules import SPACE, write_rules
from compute.answers.schema_values import WIDE_VERSION, unsupported
from compute.answers.skills import Json
from compute.pretrained.api import TextCoder
from p2p_aios.errors import Invalid

_REASON_CHARS_MAX: Final = 200
_KEPT_RULES_MAX: Final = 128
_LIMITS: Final = LLParserLimits(
    max_items_in_row=10_000,
    initial_lexer_fuel=1_000_000,
    step_lexer_fuel=200_000,
    step_max_items=200_000,
    max_lexer_states=50_000,
    max_grammar_size=100_000,
    precompute_large_lexemes=False,
    verbose_errors=False,
)
_OPTIONS: Final = '%llguidance {"no_forcing": true}\n'
"""The model chooses how a fixed text is cut into tokens, so llguidance never encodes a text."""
_LAYOUT: Final = {
    "whitespace_pattern": SPACE,
    # With \u, a further property could spell the name of a listed one, and replace its value.
    "json_allowed_escapes": 'nrbtf\\"',
}
_SPECIAL_MARK: Final = b"\xff"
"""For llguidance, a token that begins so matches no text. UTF-8 never has this byte."""
_TOKENIZERS: Final = WeakKeyDictionary[TextCoder, LLTokenizer]()


def json_rule(schema_text: str, version: int) -> str:
    """The right side of a rule in Lark, for a text from `read_schema` and a version of answers."""
    return _translate(schema_text, version)[0]


def list_narrowings(schema_text: str, version: int) -> frozenset[Narrowing]:
    """What `json_rule` leaves out of the schema."""
    return _translate(schema_text, version)[1]


@lru_cache(_KEPT_RULES_MAX)
def _translate(schema_text: str, version: int) -> tuple[str, frozenset[Narrowing]]:
    """A schema that is too much for `write_rules` keeps the grammar of version 3."""
    schema = json.loads(schema_text)
    if version >= WIDE_VERSION:
        with suppress(Invalid):
            narrowed, narrowings = narrow_schema(schema, version)
            # This bounds the work for all values together, and refuses patterns that overlap.
            check_grammar(f"start: {_ordered_rule(narrowed)}")
            rule = write_rules(narrowed, has_value)
            check_grammar(f"start: {rule}")
            return rule, narrowings
    narrowed, narrowings = narrow_schema(schema)
    return _ordered_rule(narrowed), narrowings


def _ordered_rule(narrowed: Json) -> str:
    return "%json " + json.dumps(narrowed | {"x-guidance": _LAYOUT})


def has_value(rule: str) -> bool:
    """Whether any text fits the right side of a rule. Raises as `check_grammar`."""
    try:
        check_grammar(f"start: {rule}")
    except Invalid as fault:
        if "Unsatisfiable schema" not in fault.message:
            raise
        return False
    return True


def check_grammar(lark_text: str) -> None:
    """Compiles it without a tokenizer. Raises Invalid(`schema_unsupported`)."""
    grammar = LLMatcher.grammar_from_lark(_OPTIONS + lark_text)
    try:
        is_error, messages = LLMatcher.validate_grammar_with_warnings(grammar, limits=_LIMITS)
    except BaseException as fault:
        if type(fault).__name__ != "PanicException":  # It is no Exception, and has no module.
            raise
        raise _refusal("llguidance fails on it, as it does on some equal options") from None
    if is_error:
        raise _refusal(messages[0])


class TokenGrammar:
    """Follows one answer. Raises Invalid(`schema_unsupported`), also in the middle of it."""

    def __init__(self, coder: TextCoder, vocabulary: int, lark_text: str) -> None:
        """vocabulary: number of the model's logits.

        lark_text: it allows a special token only where it names its number, as in `<[7]>`.
        """
        if coder not in _TOKENIZERS:
            _TOKENIZERS[coder] = _describe_tokens(coder, vocabulary)
        self._coder, self._vocabulary = coder, vocabulary
        self._stops = [token for token in sorted(coder.stops) if 0 <= token < vocabulary]
        self._spelled: list[bytes] = []
        self._grammar = LLMatcher.grammar_from_lark(_OPTIONS + lark_text)
        self._matcher = self._compile()
        self._for_drafts: LLMatcher | None = None
        self._unseen: list[int] = []
        """The tokens that the matcher for drafts has yet to take."""
        self.allowed = self._compute_mask()
        """For each token, whether it may come next."""

    @property
    def is_complete(self) -> bool:
        """Whether nothing can follow. The answer then needs no end token."""
        return self._matcher.is_stopped()

    def fork(self) -> "TokenGrammar":
        """A copy for a draft. Its work never counts against the limits of the answer."""
        if self._for_drafts is None:
            self._for_drafts = self._compile()
        self._for_drafts.consume_tokens(self._unseen)
        self._unseen = []
        other = copy(self)
        other._matcher = self._for_drafts.deep_copy()
        other._spelled, other._unseen, other._for_drafts = list(self._spelled), [], None
        return other

    def take(self, token: int) -> None:
        """token: an allowed one."""
        if token not in self._stops:
            self._spelled.append(self._coder.token_bytes(token))
            self._unseen.append(token)
            self._matcher.consume_token(token)
            self.allowed = self._compute_mask()

    def decode(self, count: int) -> str:
        """The text of so many tokens as the grammar saw it, up to its last whole character.

        A tokenizer's own decoder may drop or add spaces.
        """
        return codecs.getincrementaldecoder("utf-8")("replace").decode(
            b"".join(self._spelled[:count])
        )

    def _compile(self) -> LLMatcher:
        return LLMatcher(_TOKENIZERS[self._coder], self._grammar, log_level=0, limits=_LIMITS)

    def _compute_mask(self) -> NDArray[np.bool_]:
        packed = np.frombuffer(self._matcher.compute_bitmask(), np.uint8)
        if self._matcher.is_error():
            raise _refusal(self._matcher.get_error())
        mask = np.unpackbits(packed, bitorder="little").view(np.bool_)
        allowed, may_end = mask[: self._vocabulary], mask[self._vocabulary]
        allowed[self._stops] = may_end
        allowed.flags.writeable = False
        if not (self.is_complete or allowed.any()):
            raise unsupported("the model has no token with which the schema can go on")
        return allowed


def _refusal(error: str) -> Invalid:
    """The later lines of the library's error quote the grammar."""
    reason = error.partition("\n")[0].rpartition("JSON schema: ")[2][:_REASON_CHARS_MAX]
    if reason.endswith("regex parse error:"):
        fault = error.partition("\nerror: ")[2].partition("\n")[0][:_REASON_CHARS_MAX]
        return unsupported(f"a `pattern` of the schema is no regular expression: {fault}")
    return unsupported(f"the schema is too costly or cannot be followed: {reason}")


def _describe_tokens(coder: TextCoder, vocabulary: int) -> LLTokenizer:
    """One more token, after those of the model, stands for all its end tokens."""
    special = {*coder.marks.values(), *coder.stops}
    tokens = []
    for token in range(vocabulary + 1):
        spelled = b"" if token in special else coder.token_bytes(token)
        is_text = spelled and _SPECIAL_MARK not in spelled
        tokens.append(spelled if is_text else _SPECIAL_MARK + b"<%d>" % token)
    listed = SimpleNamespace(tokens=tokens, eos_token_id=vocabulary, bos_token_id=None)
    return LLTokenizer(TokenizerWrapper(listed))
