"""Commands show and take the names of members. They ask the node only when they need one."""

from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from typing import TYPE_CHECKING

from p2p_aios.cli.shell.session import ask, current
from p2p_aios.errors import AiosError
from p2p_aios.system.names import has_address, with_names

if TYPE_CHECKING:
    from p2p_aios.sdk import Client


def named(text: str) -> str:
    """The text with names in place of addresses, if the command has spoken to a node."""
    if not has_address(text) or "node" not in (asked := current().asked):
        return text
    if "names" not in asked:
        from p2p_aios.sdk.names import learn_names

        asked.add("names")
        with suppress(AiosError):
            ask_anywhere(learn_names)
    return with_names(text)


def ask_anywhere[T](question: Callable[["Client"], Awaitable[T]]) -> T:
    """As `ask`, but it may be called while Trio runs."""
    import trio

    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return ask(question)
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(copy_context().run, ask, question).result()
