"""The thought with which a model may begin its answer, from version 5 of answers on.

A thought begins with its opening mark, which is the answer's first token or ends the prompt. It
ends with its closing mark, which is forced when the budget is spent. All after it is the text, and
only that follows a grammar. The budget is that of llama.cpp (`common/reasoning-budget.cpp`), with
two deviations: a line feed comes before the forced mark, as after every thought that the models
have learned, and no second thought can begin.
"""

import codecs
from collections.abc import Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from numpy.typing import NDArray

from compute.answers.skills import COUNT, Json, malformed, read_number
from compute.exact.quantize import Float64s

if TYPE_CHECKING:
    from compute.pretrained.api import TextCoder, Thinking, ThoughtMarks

THOUGHT: Final = "reasoning_content"
"""The key of a thought, in an output and in an earlier message."""
THOUGHT_TOKENS: Final = "reasoning_tokens"
SWITCH: Final = "enable_thinking"
BUDGET: Final = "reasoning_budget_tokens"
THINKING: Final[Json] = {
    SWITCH: {"type": "boolean"},
    BUDGET: COUNT | {"minimum": -1, "maximum": 1 << 31},
}
"""The arguments of a chat, with their JSON Schemas. A budget of -1 is none."""
GAP_TOKENS_MAX: Final = 2
"""Of line feeds between a thought and a text that follows a grammar."""
_CHARACTER_TOKENS_MAX: Final = 3
"""A thought may exceed its budget by so many tokens, to end its last character."""
_ENDING_TOKENS_MAX: Final = 16
_BLANKS: Final = " \t\r\n"


class _Phase(Enum):
    BEFORE = auto()
    INSIDE = auto()
    GAP = auto()
    OVER = auto()


class GrowingThought:
    """Follows the first tokens of one answer, until its text begins. It is a `Steering`."""

    def __init__(
        self,
        coder: "TextCoder",
        marks: "ThoughtMarks",
        start: int,
        budget: int | None,
        is_open: bool,
    ) -> None:
        """start: the length of the prompt. is_open: whether that has begun the thought."""
        self._coder, self._marks, self._start, self._budget = coder, marks, start, budget
        self._phase = _Phase.INSIDE if is_open else _Phase.BEFORE
        self._label = "" if is_open else marks.label
        self._tokens: list[int] = []
        self._spent = self._spelled_bytes = self._gap_tokens = 0
        self._ends_line = False
        self._characters = codecs.getincrementaldecoder("utf-8")("ignore")
        self.end = start
        """The place of the first token that belongs to the text, as far as it has followed."""
        self.has_begun = is_open
        self.text = ""
        """What may be shown, without marks and outer blanks. It only grows."""

    @property
    def is_over(self) -> bool:
        """Whether the next token belongs to the text, whichever it is."""
        return self._phase is _Phase.OVER

    @property
    def output(self) -> Json:
        """Its fields in the output of a chat."""
        return (
            {THOUGHT: self.text, THOUGHT_TOKENS: self.end - self._start} if self.has_begun else {}
        )

    def follow(self, tokens: Sequence[int]) -> None:
        """tokens: the prompt, and all of the answer so far."""
        while not self.is_over and self.end < len(tokens):
            if self._take(tokens[self.end]):
                self.end += 1
            else:
                self._phase = _Phase.OVER

    def force(self, tokens: Sequence[int]) -> int | None:
        """The token that must come after these, if the budget is spent."""
        self.follow(tokens)
        if self._phase is not _Phase.INSIDE or self._budget is None:
            return None
        is_split = bool(self._characters.getstate()[0])
        has_label = self._spelled_bytes >= len(self._label)
        is_spent = self._spent >= self._budget + (_CHARACTER_TOKENS_MAX if is_split else 0)
        if not (has_label and is_spent):
            return None
        line_feeds = [] if self._ends_line else _find_line_feeds(self._coder)
        return min(line_feeds, key=self._coder.token_bytes, default=self._marks.closing)

    def bar(self, logits: Float64s) -> Float64s:
        """The logits without the marks of a thought, once that has ended."""
        if not self.has_begun or self._phase is _Phase.INSIDE:
            return logits
        logits = logits.copy()
        logits[[self._marks.opening, self._marks.closing]] = -np.inf
        return logits

    def widen(self, allowed: NDArray[np.bool_]) -> NDArray[np.bool_]:
        """What may come next, if a grammar lets the text begin with these tokens."""
        if self._phase is _Phase.OVER:
            return allowed
        wider = allowed.copy()
        if self._phase is _Phase.BEFORE:
            wider[self._marks.opening] = True
        elif self._phase is _Phase.GAP:
            wider[_find_line_feeds(self._coder)] = True
        else:  # An end or a call inside the thought would escape the grammar.
            barred = [*self._coder.marks.values(), *self._coder.stops]
            wider[:] = True
            wider[[token for token in barred if 0 <= token < len(wider)]] = False
            wider[self._marks.closing] = True
        return wider

    def show(self, is_end: bool) -> str:
        """Bring `text` up to date, and give what it has gained."""
        told = len(self.text)
        if self._tokens:
            is_whole = is_end or self._phase is not _Phase.INSIDE
            written = self._coder.decode_more(self._tokens, 0, is_whole)
            if not self._label.startswith(written):
                self.text += written.removeprefix(self._label).strip(_BLANKS)[told:]
            if is_whole:
                self._tokens = []
        return self.text[told:]

    def trim(self, text: str) -> str:
        """The text of the answer, without the blanks that part it from a thought."""
        return text.lstrip(_BLANKS) if self.has_begun else text

    def _take(self, token: int) -> bool:
        """Tell whether the token comes before the text."""
        if token in self._coder.stops:
            return False
        if self._phase is _Phase.BEFORE:
            if token == self._marks.opening:
                self._phase, self.has_begun = _Phase.INSIDE, True
            return self.has_begun
        spelled = self._coder.token_bytes(token)
        if self._phase is _Phase.GAP:
            self._gap_tokens += 1
            if self._gap_tokens == GAP_TOKENS_MAX:
                self._phase = _Phase.OVER
            return bool(spelled) and not spelled.strip(b"\n")
        if token == self._marks.closing:
            self._phase = _Phase.GAP
        else:
            self._tokens.append(token)
            self._spent += self._spelled_bytes >= len(self._label)
            self._spelled_bytes += len(spelled)
            self._ends_line = spelled.endswith(b"\n")
            self._characters.decode(spelled)
        return True


def begin_thought(
    coder: "TextCoder", prompt: Sequence[int], thinking: "Thinking | None"
) -> GrowingThought | None:
    """None if the model has no thoughts, or if the prompt ends with a whole one."""
    if thinking is None or (marks := coder.thought_marks) is None:
        return None
    last = _find_last_mark(coder, marks, prompt)
    if last == marks.closing:
        return None
    # Without a switch in its template, only an empty thought turns a model's thinking off.
    budget = 0 if thinking.is_on is False else thinking.budget
    return GrowingThought(coder, marks, len(prompt), budget, is_open=last == marks.opening)


def _find_line_feeds(coder: "TextCoder") -> list[int]:
    """The tokens with which a template may end a line, or a paragraph."""
    sequences, _ = coder.encode_texts(["\n", "\n\n"], _ENDING_TOKENS_MAX)
    tokens = sorted({token for sequence in sequences for token in sequence})
    return [token for token in tokens if coder.token_bytes(token) in (b"\n", b"\n\n")]


def _find_last_mark(coder: "TextCoder", marks: "ThoughtMarks", prompt: Sequence[int]) -> int | None:
    """The mark of a thought with which a prompt ends, but for blanks and the label."""
    ending = b""
    for token in reversed(prompt[-_ENDING_TOKENS_MAX:]):
        if token in (marks.opening, marks.closing):
            return token if ending.strip() in (b"", marks.label.strip().encode()) else None
        ending = coder.token_bytes(token) + ending
    return None


def read_thinking(arguments: Json) -> Json:
    """Those of `THINKING` that ask for something. Raises Invalid(`question_malformed`)."""
    if not isinstance(switch := arguments.get(SWITCH), bool | None):
        raise malformed(f"`{SWITCH}` must be true or false", SWITCH)
    read = {SWITCH: switch, BUDGET: read_number(arguments, BUDGET, THINKING[BUDGET])}
    return {name: value for name, value in read.items() if value not in (None, -1)}


def without_thinking(chat: Json) -> Json:
    """The arguments of a chat without `THINKING`, and without the thoughts beside its messages."""
    plain = {name: value for name, value in chat.items() if name not in THINKING}
    if isinstance(chat.get("messages"), list):
        plain["messages"] = [split_thought(message)[0] for message in chat["messages"]]
    return plain


def split_thought(message: Any) -> tuple[Any, Any]:
    """A message of the assistant without its thought, and that thought or None."""
    if not isinstance(message, dict) or message.get("role") != "assistant":
        return message, None
    return {name: own for name, own in message.items() if name != THOUGHT}, message.get(THOUGHT)
