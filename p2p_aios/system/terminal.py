"""The one way to the terminal and to plain logs. On it, text of strangers stays text.

Names of columns, files, datasets and peers, and replies of nodes and databases, can contain what a
terminal obeys: escape codes, line breaks, and marks that reverse the direction of text. All of them
are shown as Python writes them, such as `\\x1b`. `tests/test_tidy.py` keeps code from printing
around this module.
"""

import json
import logging
import re
import sys
import threading
import traceback
import warnings
from types import TracebackType
from typing import Any, Final, Literal

from p2p_aios.system.names import with_names

_OBEYED: Final = re.compile(
    r"[\x00-\x1f\x7f-\x9f"  # control characters
    r"\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # the direction of text
    r"\u2028\u2029"  # line and paragraph separators
    r"\u200b\u2060-\u2064\ufeff\U000e0000-\U000e007f"  # invisible; not joiners, which scripts need
    r"\ud800-\udfff]"  # bytes of a file name that are not text
)
_COLOURS: Final = {"red": 31, "green": 32}


class EscapedLines(str):
    """What `join_lines` gives: its line breaks are ours. Text made from it is plain again."""

    __slots__ = ()


def escape(text: str) -> str:
    """Text as one line, in which a terminal obeys nothing. A second call changes nothing."""
    return _OBEYED.sub(lambda match: match[0].encode("unicode_escape").decode(), text)


def join_lines(*lines: str) -> EscapedLines:
    """Several lines as one text that `say` shows as several lines, also as an error's message."""
    return EscapedLines(
        "\n".join(line if isinstance(line, EscapedLines) else escape(line) for line in lines)
    )


def say(*lines: str, is_aside: bool = False, colour: Literal["red", "green"] | None = None) -> None:
    """Print each argument as one line, at once. Without arguments, print an empty line.

    is_aside: to standard error, apart from the output. colour: used only on a terminal.
    """
    stream = sys.stderr if is_aside else sys.stdout
    text: str = join_lines(*lines)
    if colour and stream.isatty():
        text = f"\x1b[{_COLOURS[colour]}m{text}\x1b[0m"
    print(text, file=stream, flush=True)


def warn(*lines: str) -> None:
    """Tell people something important, apart from the output."""
    say(*lines, is_aside=True)


def say_piece(text: str, *, is_aside: bool = False) -> None:
    """Print a piece of a text that grows, with its line feeds and tabs. `say()` ends it."""
    shown = re.sub(r"[^\n\t]+", lambda part: escape(part[0]), text)
    print(shown, end="", flush=True, file=sys.stderr if is_aside else None)


def json_line(value: Any, **style: Any) -> str:
    """Valid JSON in which a terminal obeys nothing. JSON has no NaN and no infinity: they are null.

    style: arguments of `json.dumps`, but not `indent`.
    """
    try:
        text = json.dumps(value, allow_nan=False, **style)
    except ValueError:
        finite = json.loads(json.dumps(value), parse_constant=lambda _: None)
        text = json.dumps(finite, **style)
    return _OBEYED.sub(lambda match: json.dumps(match[0])[1:-1], text)


class PlainFormatter(logging.Formatter):
    """Writes each record as one line. A traceback is indented, so that it cannot forge a record."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802
        return escape(with_names(super().formatMessage(record)))

    def format(self, record: logging.LogRecord) -> str:
        return _indent_below(super().format(record))


def _indent_below(text: str, breaks: str = "\n") -> EscapedLines:
    """Indent all lines but the first, so that none of them can pass for a message of its own."""
    return join_lines(*re.sub(breaks, "\n  ", text).split("\n"))


def start_log(formatter: logging.Formatter, level: int | str = logging.INFO) -> None:
    """Write the log of this process to standard error."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    logging.basicConfig(level=level, handlers=[handler])


def log_to_stderr() -> None:
    """Start the log of a contributor or examiner."""
    start_log(PlainFormatter("%(asctime)s %(name)s %(message)s"))
    # Otherwise there would be one line for each request to a node.
    logging.getLogger("httpx2").setLevel(logging.WARNING)


def escape_python_reports() -> None:
    """Escape what Python prints by itself: tracebacks, warnings, and a log without a handler."""
    sys.excepthook = _report_crash
    threading.excepthook = _report_thread_crash
    warnings.formatwarning = _format_warning
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(PlainFormatter())


def _format_warning(
    message: Warning | str, category: type[Warning], filename: str, lineno: int, line: Any = None
) -> str:
    del line  # Python passes it by position, and others by name
    return _indent_below(f"{filename}:{lineno}: {category.__name__}: {message}") + "\n"


def _report_thread_crash(crash: threading.ExceptHookArgs) -> None:
    if crash.exc_type is not SystemExit:
        _report_crash(crash.exc_type, crash.exc_value, crash.exc_traceback)


def _report_crash(
    kind: type[BaseException], error: BaseException | None, trace: TracebackType | None
) -> None:
    for part in traceback.format_exception(kind, error, trace):
        # Python has indented the lines of code already.
        warn(_indent_below(part.rstrip("\n") if part.strip() else "", breaks="\n(?! )"))
