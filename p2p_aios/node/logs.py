"""The format of a node's log: text for people, or one JSON object on each line for programs.

Messages contain their identifiers as pairs (`block height=7 view=9 …`). In JSON, `fields` contains
these pairs again, with numbers as numbers. So programs can search for them easily:

    {"time": "2026-01-31T12:00:00.000Z", "level": "INFO", "logger": "p2p_aios.node.chain.finality",
     "message": "block height=7 view=9 …", "fields": {"height": 7, "view": 9, …}}
"""

import json
import logging
import re
from datetime import UTC, datetime
from typing import Any, Final

from p2p_aios.node.config import LogSection
from p2p_aios.system.terminal import PlainFormatter, start_log

QUIET_LOGGERS: Final = ("libp2p", "httpx2", "httpcore2")
MESSAGE_CHARS_MAX: Final = 64 * 1024
"""Largest length of a message in a JSON line, and also of a traceback."""
_PAIR: Final = re.compile(r"(?:^|(?<=\s))([a-z][a-z0-9_]*)=(\S+)")
_INTEGER: Final = re.compile(r"-?[0-9]{1,18}")


def configure_logging(wanted: LogSection) -> None:
    """Write the log of this process to stderr, in the given format."""
    is_json = wanted.format == "json"
    text = PlainFormatter("%(asctime)s %(levelname).1s %(name)s %(message)s")
    start_log(JsonFormatter() if is_json else text, wanted.level)
    for name in QUIET_LOGGERS:
        logging.getLogger(name).setLevel(logging.CRITICAL)


class JsonFormatter(logging.Formatter):
    """Writes each record as one JSON object on one line. So a line feed cannot forge a record."""

    def format(self, record: logging.LogRecord) -> str:
        message = record.getMessage()[:MESSAGE_CHARS_MAX]
        when = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        line: dict[str, Any] = {
            "time": when.replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": message,
        }
        if fields := {name: _plain(value) for name, value in _PAIR.findall(message)}:
            line["fields"] = fields
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)[-MESSAGE_CHARS_MAX:]
        return json.dumps(line)


def _plain(value: str) -> int | str:
    return int(value) if _INTEGER.fullmatch(value) else value
