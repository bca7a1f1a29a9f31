"""Errors and notes in words for a caller, who has neither a command line nor the node's disk."""

import logging
import sqlite3
import traceback
from pathlib import Path

from compute.service.trainings import name_options
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.types.node_jobs import SENTENCE_CHARACTERS_MAX, JobFault

log = logging.getLogger(__name__)


def describe_fault(error: Exception, folder: Path | None = None) -> JobFault:
    """Tell any error. folder: that of the job which it has ended."""
    if getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
        error = Unavailable("disk_full", "the node's disk is full")
    if not isinstance(error, AiosError | OSError):
        log.error("the job service has a fault: %s", _trace(error))
        error = Unavailable("internal_error", "the node failed; its log shows the reason")
    kind, code, message = tell_refusal(error)
    return JobFault(kind, code, reword(message, folder) if folder else _fit(message))


def reword(sentence: str, folder: Path) -> str:
    """Take the paths and the flags out of a sentence about the job in this folder."""
    return _fit(name_options(sentence.replace(f"{folder}/", "")))


def _trace(error: BaseException) -> str:
    """Tell where it was raised, without its message, which may quote a confidential row."""
    inner = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    places = traceback.format_tb(error.__traceback__)
    return "".join((type(error).__name__, "\n", *places, *map(_trace, inner)))


def _fit(sentence: str) -> str:
    """It may quote a row, which can be long, or hold half a surrogate pair."""
    return sentence[:SENTENCE_CHARACTERS_MAX].encode(errors="replace").decode()
