"""Text of strangers stays text on each way to the terminal."""

import json
import logging
import subprocess
import sys
import threading
import unicodedata
import warnings

from rich.table import Table
from rich.text import Text

from p2p_aios.cli.shell.console import TextConsole
from p2p_aios.cli.testnet.commands import _quote
from p2p_aios.system.terminal import (
    PlainFormatter,
    escape,
    escape_python_reports,
    join_lines,
    json_line,
    say,
)

NAME = "[red]a\x1b]0;b\x07\x9b\u202e\nforged"
SHOWN = r"[red]a\x1b]0;b\x07\x9b\u202e\nforged"


def test_nothing_that_steers_is_left_and_all_scripts_stay() -> None:
    shown = escape("".join(map(chr, range(0x10000))))
    assert not {unicodedata.category(letter) for letter in shown} & {"Cc", "Cs", "Zl", "Zp"}
    steering = {"LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI"}
    assert not {unicodedata.bidirectional(letter) for letter in shown} & steering
    assert escape(shown) == shown
    words = "Größe\u00a0患者 שלום می\u200cخواهم C:\\data"
    assert escape(words) == words


def test_only_our_own_line_breaks_are_kept(capsys) -> None:
    say(join_lines("first", NAME), NAME, colour="red")
    assert capsys.readouterr().out.splitlines() == ["first", SHOWN, SHOWN]


def test_json_is_valid_and_has_no_raw_control_characters() -> None:
    value = {NAME: [float("nan"), float("-inf"), 1.5, "\x7f\U000e0041é"]}
    for style in ({}, {"ensure_ascii": False}):
        line = json_line(value, **style)
        assert line.isprintable()
        assert json.loads(line) == {NAME: [None, None, 1.5, "\x7f\U000e0041é"]}


def test_neither_a_message_nor_a_traceback_forges_a_record_of_the_log() -> None:
    fault = (ValueError, ValueError(NAME), None)
    record = logging.LogRecord("node", logging.INFO, "", 0, "peer=%s", (NAME,), fault)
    first, *below = PlainFormatter("I %(message)s").format(record).split("\n")
    assert first == f"I peer={SHOWN}"
    assert below[-1] == "  forged"
    assert all(line.isprintable() for line in below)


def test_a_crash_shows_its_text_as_text(capsys, monkeypatch) -> None:
    monkeypatch.setattr(sys, "excepthook", sys.excepthook)
    monkeypatch.setattr(threading, "excepthook", threading.excepthook)
    monkeypatch.setattr(warnings, "formatwarning", warnings.formatwarning)
    escape_python_reports()
    sys.excepthook(ValueError, ValueError(NAME), None)
    assert capsys.readouterr().err.splitlines() == [
        "ValueError: " + SHOWN.removesuffix(r"\nforged"),
        "  forged",
    ]


def test_warnings_and_crashes_of_threads_show_their_text_as_text() -> None:
    program = f"""
import threading, warnings
from p2p_aios.system.terminal import escape_python_reports
def crash():
    raise ValueError({NAME!r})
escape_python_reports()
warnings.warn({NAME!r})
threading.Thread(target=crash).start()
"""
    told = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    first = SHOWN.removesuffix(r"\nforged")
    assert f"UserWarning: {first}\n  forged\n" in told
    assert f"ValueError: {first}\n  forged\n" in told


def test_rich_obeys_neither_markup_nor_escape_codes(capsys) -> None:
    table = Table("[/x] :smile:")
    table.add_row("[red]a\x1b[2J")
    TextConsole(width=80).print(table, Text("\x1b[2J\u202e"), "[/]")
    printed = capsys.readouterr().out
    assert "\x1b" not in printed
    assert all(text in printed for text in ("[/x] :smile:", r"[red]a\x1b[2J", r"\u202e", "[/]"))


def test_the_shell_gets_the_exact_name_of_a_folder() -> None:
    command = f"printf %s {escape(_quote(NAME))}"
    assert subprocess.check_output(["bash", "-c", command]) == NAME.encode()
