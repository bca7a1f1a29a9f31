"""Reads the text of `--derive`, with R's precedence and the conditions of `--where`."""

import re
from collections.abc import Callable
from typing import Final

from compute.studies.cohort import COHORT_BYTES_MAX, DATE, NAME, QUOTED, as_date
from compute.studies.derived.calls import CallArgument, build_call, check_function
from compute.studies.derived.expression import (
    COMPARISONS,
    DEPTH_MAX,
    NUMBER,
    ColumnLabel,
    DerivedColumn,
    RowExpression,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

_SIGNS: Final = r"[<>=!]=|<>|%in%|%/%|%%|\*\*|&&|\|\|"
_TOKEN: Final = re.compile(rf"{QUOTED}|({DATE}|{NUMBER})(?![\w.])|[\w.]+|{_SIGNS}|\S")
_SYNONYMS: Final = {
    "&": "and",
    "&&": "and",
    "|": "or",
    "||": "or",
    "!": "not",
    "<>": "!=",
    "**": "^",
    "true": "1",
    "false": "0",
}


def parse_definition(text: str) -> DerivedColumn | ColumnLabel:
    """`NAME = EXPRESSION`, or `label(NAME) = 'TEXT'`. Raises Invalid(`study_malformed`)."""
    try:
        return _ExpressionParser(text).definition()
    except Invalid as fault:
        raise Invalid(fault.code, f"--derive {quoted(text)}: {fault.message}") from None


def parse_implied(name: str) -> DerivedColumn:
    """A column whose name is its expression. Raises Invalid(`study_malformed`)."""
    try:
        return DerivedColumn(name, _ExpressionParser(name).rest().steps, is_implied=True)
    except Invalid as fault:
        raise Invalid(fault.code, f"{quoted(name)}: {fault.message}") from None


class _ExpressionParser:
    """Recursive descent, from the loosest operator to the tightest."""

    def __init__(self, text: str) -> None:
        if len(text) > COHORT_BYTES_MAX:
            raise Invalid("study_malformed", "it is too long")
        self._tokens = list(_TOKEN.finditer(text))[::-1]
        self._depth = 0

    def definition(self) -> DerivedColumn | ColumnLabel:
        name = self._name()
        if not self._accept("("):
            self._expect_assignment()
            return DerivedColumn(name, self.rest().steps)
        if name != "label":
            check_function(name)
            raise Invalid("study_malformed", "write NAME = EXPRESSION")
        column = self._name()
        self._expect("`)`", ")")
        self._expect_assignment()
        if not _is_text(self._peek()):
            raise self._fault("the label in quotes")
        label = ColumnLabel(column, self._take())
        self._expect("the end", "")
        return label

    def rest(self) -> RowExpression:
        expression = self._either()
        self._expect("an operator or the end (put odd names in backticks)", "")
        return expression

    def _either(self) -> RowExpression:
        return self._chain(self._both, "or")

    def _both(self) -> RowExpression:
        return self._chain(self._negation, "and")

    def _negation(self) -> RowExpression:
        if self._accept("not"):
            return RowExpression("not", (self._nested(self._negation),))
        return self._comparison()

    def _comparison(self) -> RowExpression:
        left, sign = self._chain(self._product, "+", "-"), self._word
        if self._accept("=", *COMPARISONS):
            right = self._chain(self._product, "+", "-")
            if "NA" in (left.operator, right.operator):
                raise Invalid("study_malformed", "test for gaps with is.na(x) or `x is missing`")
            if self._word in COMPARISONS:
                raise self._fault("`and` between two comparisons")
            return RowExpression("==" if sign == "=" else sign, (left, right))
        if self._accept("is"):
            is_negated = self._accept("not")
            self._expect("`missing` or `not missing`", "missing", "null")
            test = RowExpression("is.na", (left,))
        elif sign in ("not", "in"):
            is_negated = self._accept("not")
            self._expect("`in`", "in", "%in%")
            test = RowExpression("in", (left,), self._list())
        else:
            return left
        return RowExpression("not", (test,)) if is_negated else test

    def _product(self) -> RowExpression:
        return self._chain(self._remainder, "*", "/")

    def _remainder(self) -> RowExpression:
        return self._chain(self._signed, "%%", "%/%", "%in%")

    def _signed(self) -> RowExpression:
        if self._accept("-"):
            inner = self._nested(self._signed)
            if inner.operator == "number" and not inner.values[0].startswith("-"):
                return RowExpression("number", values=(f"-{inner.values[0]}",))
            return RowExpression("negate", (inner,))
        self._accept("+")
        base = self._atom()
        return RowExpression("^", (base, self._nested(self._signed))) if self._accept("^") else base

    def _atom(self) -> RowExpression:
        if self._accept("("):
            inner = self._nested(self._either)
            self._expect("an operator or `)`", ")")
            return inner
        if self._peek() == "NA":  # `Na` and `na` may be sodium.
            return RowExpression(self._take())
        if re.fullmatch(NUMBER, self._word):
            return RowExpression("number", values=(self._constant(),))
        if _is_text(self._peek()) or as_date(self._peek()):
            return RowExpression("text", values=(self._take(),))
        name = self._name()
        if not self._accept("("):
            return RowExpression("column", values=(name,))
        check_function(name)
        arguments = [self._argument()]
        while self._accept(","):
            arguments.append(self._argument())
        self._expect("`,` or `)`", ")")
        return build_call(name, arguments)

    def _argument(self) -> tuple[str, CallArgument]:
        name = ""
        if self._peek(1) == "=":
            name = self._take()
            self._take()
        is_vector = (self._peek(), self._peek(1)) == ("c", "(") or self._peek() == "["
        if is_vector or self._peek(1) == ":":
            return name, self._list()
        return name, self._nested(self._either)

    def _list(self) -> tuple[str, ...]:
        if self._peek(1) == ":":
            return self._constants()
        self._accept("c")
        self._expect("a list such as c(1, 2)", "(", "[")
        values = self._constants()
        while self._accept(","):
            values += self._constants()
        self._expect("`,` or `)`", ")", "]")
        return values

    def _constants(self) -> tuple[str, ...]:
        """One, or a range such as 1:4."""
        first = self._constant()
        if not self._accept(":"):
            return (first,)
        last = self._constant()
        if not re.fullmatch("[0-9]{1,2}:[0-9]{1,2}", f"{first}:{last}") or int(first) > int(last):
            raise Invalid("study_malformed", "a range such as 1:4 must rise, within 0 to 99")
        return tuple(map(str, range(int(first), int(last) + 1)))

    def _constant(self) -> str:
        if _is_text(self._peek()) or as_date(self._peek()):
            return self._take()
        self._accept("+")
        sign = "-" if self._accept("-") else ""
        if not re.fullmatch(f"{NUMBER}|inf", number := self._word):
            raise self._fault("a number, a date or 'text' in quotes")
        self._take()
        return sign + ("Inf" if number == "inf" else number)

    def _name(self) -> str:
        if not re.fullmatch(f"{NAME}|`.+`", self._peek()):
            raise self._fault("a column, such as age or `blood pressure` in backticks")
        return self._take()

    def _chain(self, operand: Callable[[], RowExpression], *signs: str) -> RowExpression:
        left = operand()
        while (sign := self._word) in signs:
            self._take()
            if sign == "%in%":
                left = RowExpression("in", (left,), self._list())
                continue
            right = operand()
            is_zero = right.operator == "number" and not float(right.values[0])
            if is_zero and sign in ("/", "%%", "%/%"):
                raise Invalid("study_malformed", "it divides by zero")
            left = RowExpression(sign, (left, right))
        return left

    def _nested(self, rule: Callable[[], RowExpression]) -> RowExpression:
        self._depth += 1
        if self._depth > DEPTH_MAX // 2:
            raise self._fault(f"at most {DEPTH_MAX // 2} levels of parentheses and signs")
        expression = rule()
        self._depth -= 1
        return expression

    def _expect_assignment(self) -> None:
        self._expect("`=`, as in old = age >= 65 (put odd names in backticks)", "=")

    def _peek(self, skipped: int = 0) -> str:
        return self._tokens[-1 - skipped][0] if len(self._tokens) > skipped else ""

    @property
    def _word(self) -> str:
        word = self._peek().lower()
        return _SYNONYMS.get(word, word)

    def _take(self) -> str:
        token = self._tokens.pop()[0]
        return token[1:-1].replace(2 * token[0], token[0]) if token[0] in "'\"`" else token

    def _accept(self, *words: str) -> bool:
        if is_next := self._word in words:
            del self._tokens[-1:]
        return is_next

    def _expect(self, what: str, *words: str) -> None:
        if not self._accept(*words):
            raise self._fault(what)

    def _fault(self, expected: str) -> Invalid:
        found = "ends"
        if self._tokens:
            found = f"has {quoted(self._peek())} at character {self._tokens[-1].start() + 1}"
        return Invalid("study_malformed", f"it {found}, where it needs {expected}")


def _is_text(token: str) -> bool:
    return len(token) > 1 and token[0] in "'\""
